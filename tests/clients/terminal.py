"""Types into `cnosdb-cli` at a pseudo-terminal."""

import fcntl
import os
import pty
import select
import struct
import subprocess
import termios

TIMEOUT_SECONDS = 60


class Prompt:
    """cnosdb-cli at a terminal of 120 columns."""

    def __init__(self, command, folder):
        self.terminal, theirs = pty.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 50, 120, 0, 0))
        settings = {"TERM": "dumb", "HOME": str(folder), "PSQL_PAGER": "", "PSQL_EDITOR": "sed -i s/20/21/"}
        self.process = subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, cwd=folder,
                                        env=os.environ | settings, start_new_session=True)
        os.close(theirs)
        self.read()

    def read(self):
        said = b""
        while not said.endswith((b"=> ", b"[y/N] ", b"of its own.\r\n")):
            assert select.select([self.terminal], [], [], TIMEOUT_SECONDS)[0], said
            said += os.read(self.terminal, 65536)
        return said.decode()

    def type(self, line, *wanted):
        os.write(self.terminal, line.encode() + b"\n")
        said = self.read().split("\n", 1)[1]
        assert all(words in said for words in wanted), (line, said)
        return said

    def leave(self):
        os.write(self.terminal, b"\\q\n")
        assert self.process.wait(TIMEOUT_SECONDS) == 0
