"""Splits a script of psql into statements and backslash commands, and fills in its variables."""

import dataclasses
import re

QUOTED = r"""(?<![\w$])[eE]'(?:[^'\\]|\\.|'')*'|'(?:[^']|'')*'|"[^"]*"|(?<![\w$])(\$(?:[A-Za-z_]\w*)?\$).*?\1"""
TOKEN = re.compile(rf"--[^\n]*|/\*.*?\*/|{QUOTED}|\\[^\n]*|^:\w*(?:DIFF|CMD)\w*$|\w+|\s+|.", re.DOTALL | re.MULTILINE)
VARIABLE = re.compile(rf"""{QUOTED}|::|:(['"]?)([A-Za-z_]\w*)\2""", re.DOTALL)


@dataclasses.dataclass
class Command:
    place: str
    text: str
    # The words of the backslash command that sends a statement, such as \gset.
    ending: tuple = ()
    copy_data: str = ""


def commands_of(path):
    script, at, text, depth = path.read_text(), 0, "", 0
    while token := TOKEN.match(script, at):
        part, at = token[0], token.end()
        if part.startswith(("--", "/*")):
            part = " "
        if not text.strip():
            line = script.count("\n", 0, token.start()) + 1
            place = f"{path.name}:{line}"
        if part.startswith("\\copy"):
            text, part = part[1:].rstrip("; "), ";"
        if (part == ";" and depth <= 0) or part.startswith("\\g"):
            if part == ";" and (again := re.compile(r"\s*(\\gset[^\n]*)").match(script, at)):
                part, at = again[1], again.end()
            command = Command(place, text.strip(), tuple(part.rstrip("; ").split()))
            if re.match(r"(?is)copy\b.*\bfrom\s+stdin", command.text) and (end := script.find("\n\\.", at)) >= 0:
                command.copy_data, at = script[script.find("\n", at) + 1 : end + 1], end + 3
            if command.text:
                yield command
            text, depth = "", 0
        elif part.startswith("\\") or re.match(r":\w", part):
            # A variable that is named as a command holds one of the shell.
            yield Command(place, part if part[0] == "\\" else "\\!")
        else:
            text, depth = text + part, depth + (part == "(") - (part == ")")


def filled(text, variables):
    """Raises KeyError for a variable that is not set."""

    def value(found):
        if not found[3]:
            return found[0]
        quote, own = found[2], variables[found[3]]
        return quote + own.replace(quote, quote * 2) + quote if quote else filled(own, variables)

    return VARIABLE.sub(value, text)


def arguments_of(text, variables):
    """Returns the arguments of a backslash command. Raises KeyError as `filled` does."""
    words = re.findall(r""":'\w+'|'(?:[^'\\]|\\.|'')*'|[^\s']+""", text.rstrip("; "))[1:]
    return [re.sub(r"['\\]'", "'", word[1:-1]) if word[0] == "'" else filled(word, variables) for word in words]
