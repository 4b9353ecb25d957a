"""A session on a standby does not pass to the source's user of the same name."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from linked_clusters import regions
from runner import run_tests, test
from wire import Resp


@test
def sessions_end_when_the_source_replaces_their_user():
    with regions(1, 1) as (source, standby):
        node = standby.members[0]
        for region, password in (source, "of-the-source"), (standby, "of-the-standby"):
            region.gomsg("user", "add", "app", password)
            Resp(region.members[0].control).call("ACL", "SETUSER", "same", "on", ">same", "+ping")
        Resp(source.members[0].control).call("CONFIG", "SET", "requirepass", "of-the-source")
        anonymous, replaced, same, control = node.resp(60), node.resp(60), node.resp(60), Resp(node.control)
        replaced.call("AUTH", "app", "of-the-standby")
        same.call("AUTH", "same", "same")
        assert anonymous.call("PING") == control.call("PING") == b"PONG"
        standby.link("create", source.address)
        standby.catch_up()
        assert anonymous.at_end() and replaced.at_end()
        assert same.call("PING") == control.call("PING") == b"PONG"


if __name__ == "__main__":
    run_tests()
