"""Traffic between nodes is encrypted, and its secrets and certificates change while the nodes run.

    encryption.py CNOSDB_BINARY [CLASS]…
"""

import signal
import subprocess

from pods import TAG, Pod, PodTest, eventually, main

OLD, NEW = "s" * 32, "n" * 32


def has_read_a_tag(pods):
    return any(TAG.encode() in pod.link.seen for pod in pods)


def start_behind_links(pods):
    for pod in pods:
        pod.put_behind_link()
        pod.seeds = [] if pod is pods[0] else pods[:1]
    for pod in pods:
        pod.start()


class Secrets(PodTest):
    def test_no_tag_is_readable_and_no_write_fails_while_the_secret_rotates(self):
        pods = self.pods(3)
        start_behind_links(pods)
        secret = self.cluster.folder / "secret"
        with self.writing(pods):
            secret.write_text(f"{OLD}\ntoo short\n")
            pods[0].reload("each line needs at least 32 bytes")
            for count, lines in enumerate([(OLD, NEW), (NEW, OLD), (NEW,)], 1):
                secret.write_text("\n".join(lines))
                for pod in pods:
                    pod.process.send_signal(signal.SIGHUP)
                eventually(lambda count=count: all(pod.log().count("secrets were reloaded") == count for pod in pods))
                self.go_on()
        self.assertEqual(self.failures, [])
        self.assertFalse(has_read_a_tag(pods))
        late = Pod(self.cluster)
        late.seeds, late.secret_file = pods, late.folder / "secret"
        late.secret_file.write_text(OLD)
        late.launch()
        eventually(lambda: "do not have the same secret" in late.log())


class Certificates(PodTest):
    def issue(self, pod, authority, name="IP:127.0.0.1"):
        """Gives a node a new certificate, and makes the authority if it is new."""
        request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        certificate, key = self.cluster.folder / f"{authority}.pem", self.cluster.folder / f"{authority}.key"
        if not certificate.exists():
            subprocess.run([*request, "-subj", f"/CN={authority}", "-out", certificate, "-keyout", key], check=True, capture_output=True)
        request += ["-subj", f"/CN={pod.name}", "-CA", certificate, "-CAkey", key, "-out", pod.folder / "pem", "-keyout", pod.folder / "key"]
        request += ["-addext", f"subjectAltName={name}", "-addext", "basicConstraints=critical,CA:FALSE"]
        subprocess.run(request, check=True, capture_output=True)

    def trust(self, pod, *authorities):
        (pod.folder / "ca").write_text("".join((self.cluster.folder / f"{name}.pem").read_text() for name in authorities))
        pod.add_settings(f"ca_file = '{pod.folder}/ca'\ncertificate = '{pod.folder}/pem'\nprivate_key = '{pod.folder}/key'")

    def test_only_certificates_of_the_authority_are_let_in_and_a_bad_one_is_not_loaded(self):
        first, second, foreign, bare = self.pods(4)
        for pod in first, second, foreign, bare:
            pod.seeds = [] if pod is first else [first]
        self.issue(first, "ours")
        self.trust(first, "ours")
        self.issue(second, "ours", "DNS:elsewhere.test")
        self.trust(second, "ours")
        self.issue(foreign, "theirs")
        self.trust(foreign, "ours", "theirs")
        first.start()
        with self.assertRaisesRegex(RuntimeError, "cluster.certificate: other nodes would refuse it"):
            second.start()
        second.stop()
        self.issue(first, "theirs")
        first.reload("the old one stays in force")
        self.issue(second, "ours")
        second.start()
        self.issue(first, "ours")
        first.reload("certificates between nodes were reloaded")
        for pod in foreign, bare:
            pod.launch()
        eventually(lambda: all("TLS between nodes" in pod.log() for pod in (foreign, bare)))
        second.connect().execute("CREATE DATABASE d WITH REPLICA 2")
        self.assertEqual(len(second.nodes()), 2)


main()
