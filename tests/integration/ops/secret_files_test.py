"""Passwords in files arrive unchanged, and errors do not print them."""

import site
import subprocess
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import GOMSGCTL, ctl
from node import Node
from runner import run_tests, test
from wire import Resp


@test
def a_password_file_keeps_a_carriage_return_and_can_be_utf16():
    password = "s3\r\u010acret"  # in UTF-16, U+010A has the byte of a line feed
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "password").write_bytes(f"{password}\r\n".encode())
        Path(folder, "d.yaml").write_text("users:\n  - {name: ada, password_file: password, tags: [administrator]}\n")
        with Node(f"--node.definitions={folder}/d.yaml").start() as node:
            assert Resp(node.ports["resp"]).call("AUTH", "ada", password) == b"OK"
            login = GOMSGCTL, "-s", f"127.0.0.1:{node.ports['resp']}", "-u", "ada", "--password-file", "-"
            for encoding in "utf-8", "utf-16-le", "utf-16-be":
                text = f"\ufeff{password}\r\nmore\r\n".encode(encoding)
                done = subprocess.run([*login, "user", "list"], input=text, capture_output=True)
                assert done.returncode == 0, (encoding, done.stderr)


@test
def a_syntax_error_in_definitions_does_not_quote_them():
    with Node().start() as node:
        said = ctl(node, "definitions", "import", "-", stdin='{"users": [{"password": "s3cret\\q"}]}', code=1)
        assert "line 1: invalid JSON at column" in said and "s3cret" not in said, said


if __name__ == "__main__":
    run_tests()
