"""Fields of hashes with a time to live: commands of Redis 7.4 and 8.0, byte by byte as Redis 8.8 answers them.

`compat-tests/run --real --only resp --resp HOST:PORT` asks a server of that age; an older one skips them.
"""

from compat import Skip, Wire, main, same, test

ROWS = (
    ("DEBUG SET-ACTIVE-EXPIRE 0", b"+OK\r\n"),
    ("HSET h a 1 b 2 c 3", b":3\r\n"),
    ("HEXPIRE h 100 FIELDS 2 a x", b"*2\r\n:1\r\n:-2\r\n"),
    ("HTTL h FIELDS 3 a b x", b"*3\r\n:100\r\n:-1\r\n:-2\r\n"),
    ("HPTTL none FIELDS 2 a b", b"*2\r\n:-2\r\n:-2\r\n"),
    ("HTTL h FIELDS 2 a", b"-ERR The `numfields` parameter must match the number of arguments\r\n"),
    ("HTTL h FIELD 1 a", b"-ERR Mandatory argument FIELDS is missing or not at the right position\r\n"),
    ("HTTL h FIELDS x a", b"-ERR Number of fields must be a positive integer\r\n"),
    ("HPEXPIREAT h 4102444800001 FIELDS 1 a", b"*1\r\n:1\r\n"),
    ("HPEXPIRETIME h FIELDS 1 a", b"*1\r\n:4102444800001\r\n"),
    ("HEXPIRETIME h FIELDS 1 a", b"*1\r\n:4102444801\r\n"),
    ("HEXPIREAT h 4102444900 NX FIELDS 2 a b", b"*2\r\n:0\r\n:1\r\n"),
    ("HEXPIREAT h 4102444800 XX FIELDS 2 a c", b"*2\r\n:1\r\n:0\r\n"),
    ("HEXPIREAT h 4102444900 GT FIELDS 2 a c", b"*2\r\n:1\r\n:0\r\n"),
    ("HEXPIREAT h 4102444800 LT FIELDS 2 a c", b"*2\r\n:1\r\n:1\r\n"),
    ("HEXPIREAT h 4102444800 NX NX FIELDS 1 a", b"*1\r\n:0\r\n"),
    ("HEXPIREAT h 4102444800 FIELDS 1 a NX", b"*1\r\n:0\r\n"),
    ("HEXPIRE h 100 NX XX FIELDS 1 a", b"-ERR Multiple condition flags specified\r\n"),
    ("HEXPIRE h 100 NX NX NX", b"-ERR missing FIELDS argument\r\n"),
    ("HEXPIRE h 100 FIELDS 1 a FIELDS 1 b", b"-ERR FIELDS keyword specified multiple times\r\n"),
    ("HEXPIRE h 100 NX FIELDS 1", b"-ERR FIELDS requires at least numfields and one field argument\r\n"),
    ("HEXPIRE h 100 FIELDS 0 a", b"-ERR Parameter `numFields` should be greater than 0\r\n"),
    ("HEXPIRE h 100 FIELDS 3 a b", b"-ERR wrong number of arguments\r\n"),
    ("HEXPIRE h 100 FIELDS 1 b b", b"-ERR unknown argument: b\r\n"),
    ("HEXPIRE h -1 FIELDS 1 a", b"-ERR invalid expire time, must be >= 0\r\n"),
    ("HEXPIRE h x FIELDS 1 a", b"-ERR value is not an integer or out of range\r\n"),
    ("HEXPIRE h 99999999999999999 FIELDS 1 a", b"-ERR invalid expire time in 'hexpire' command\r\n"),
    ("HPEXPIREAT h 70368744177663 FIELDS 1 a", b"*1\r\n:1\r\n"),
    ("HPEXPIREAT h 70368744177664 FIELDS 1 a", b"-ERR invalid expire time in 'hpexpireat' command\r\n"),
    ("HPERSIST h FIELDS 3 a a q", b"*3\r\n:1\r\n:-1\r\n:-2\r\n"),
    ("HPERSIST none FIELDS 2 b c", b"*2\r\n:-2\r\n:-2\r\n"),
    ("HPERSIST h FIELDS 0 a", b"-ERR Number of fields must be a positive integer\r\n"),
    ("HEXPIRE h 0 FIELDS 2 a a", b"*2\r\n:2\r\n:-2\r\n"),
    ("HEXPIREAT h 1 LT FIELDS 1 b", b"*1\r\n:2\r\n"),
    ("HGETALL h", b"*2\r\n$1\r\nc\r\n$1\r\n3\r\n"),
    ("HPEXPIRE h 1 FIELDS 1 c", b"*1\r\n:1\r\n"),
    ("DEBUG SLEEP 0.01", b"+OK\r\n"),
    ("HGET h c", b"$-1\r\n"),
    ("HMGET h c", b"*1\r\n$-1\r\n"),
    ("HEXISTS h c", b":0\r\n"),
    ("HKEYS h", b"*0\r\n"),
    ("HGETALL h", b"*0\r\n"),
    ("HSCAN h 0", b"*2\r\n$1\r\n0\r\n*0\r\n"),
    ("HRANDFIELD h", b"$-1\r\n"),
    ("HRANDFIELD h 3", b"*0\r\n"),
    ("HRANDFIELD h -3", b"*0\r\n"),
    ("HTTL h FIELDS 1 c", b"*1\r\n:-2\r\n"),
    ("HPERSIST h FIELDS 1 c", b"*1\r\n:-2\r\n"),
    ("HEXPIRE h 100 FIELDS 1 c", b"*1\r\n:-2\r\n"),
    ("HSETNX h c 5", b":1\r\n"),
    ("HPEXPIRE h 1 FIELDS 1 c", b"*1\r\n:1\r\n"),
    ("DEBUG SLEEP 0.01", b"+OK\r\n"),
    ("HINCRBY h c 2", b":2\r\n"),
    ("HPEXPIREAT h 4102444800000 FIELDS 1 c", b"*1\r\n:1\r\n"),
    ("HINCRBY h c 2", b":4\r\n"),
    ("HINCRBYFLOAT h c 2.5", b"$3\r\n6.5\r\n"),
    ("HPEXPIRETIME h FIELDS 1 c", b"*1\r\n:4102444800000\r\n"),
    ("HSET h c 1", b":0\r\n"),
    ("HPEXPIRETIME h FIELDS 1 c", b"*1\r\n:-1\r\n"),
    ("HSETEX h PXAT 4102444800000 FIELDS 2 d 4 e 5", b":1\r\n"),
    ("HSETEX h FNX FIELDS 2 d 6 f 6", b":0\r\n"),
    ("HSETEX h FXX FIELDS 2 d 6 f 6", b":0\r\n"),
    ("HSETEX h FXX KEEPTTL FIELDS 1 d 6", b":1\r\n"),
    ("HPEXPIRETIME h FIELDS 2 d e", b"*2\r\n:4102444800000\r\n:4102444800000\r\n"),
    ("HSETEX h FIELDS 1 d 7", b":1\r\n"),
    ("HPEXPIRETIME h FIELDS 2 d e", b"*2\r\n:-1\r\n:4102444800000\r\n"),
    (
        "HSETEX h EX 100 KEEPTTL FIELDS 1 d 7",
        b"-ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified\r\n",
    ),
    ("HSETEX h FNX FXX FIELDS 1 d 7", b"-ERR Only one of FXX or FNX arguments can be specified\r\n"),
    ("HSETEX h FIELDS 2 d 7", b"-ERR wrong number of arguments\r\n"),
    ("HSETEX h FIELDS 0 d 7", b"-ERR invalid number of fields\r\n"),
    ("HSETEX h FIELDS 1 d 7 e", b"-ERR unknown argument: e\r\n"),
    ("HSETEX h FIELDS 1 d 7 EX", b"-ERR missing expire time\r\n"),
    ("HSETEX h EX -1 FIELDS 1 d 7", b"-ERR invalid expire time, must be >= 0\r\n"),
    ("HGETEX h FIELDS 2 d q", b"*2\r\n$1\r\n7\r\n$-1\r\n"),
    ("HGETEX h EXAT 4102444800 FIELDS 2 d q", b"*2\r\n$1\r\n7\r\n$-1\r\n"),
    ("HPEXPIRETIME h FIELDS 1 d", b"*1\r\n:4102444800000\r\n"),
    ("HGETEX h PERSIST FIELDS 1 d", b"*1\r\n$1\r\n7\r\n"),
    ("HPEXPIRETIME h FIELDS 1 d", b"*1\r\n:-1\r\n"),
    (
        "HGETEX h EX 10 PERSIST FIELDS 1 d",
        b"-ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified\r\n",
    ),
    ("HGETEX h FOO FIELDS 1 d", b"-ERR unknown argument: FOO\r\n"),
    ("HGETEX h PXAT 1 FIELDS 1 d", b"*1\r\n$1\r\n7\r\n"),
    ("HEXISTS h d", b":0\r\n"),
    ("HGETEX none FIELDS 2 d q", b"*2\r\n$-1\r\n$-1\r\n"),
    ("HPEXPIREAT h 4102444800000 FIELDS 1 c", b"*1\r\n:1\r\n"),
    ("COPY h copy", b":1\r\n"),
    ("RENAME copy moved", b"+OK\r\n"),
    ("HPEXPIRETIME moved FIELDS 2 c e", b"*2\r\n:4102444800000\r\n:4102444800000\r\n"),
    ("HSETEX gone EX 0 FIELDS 1 a 1", b":1\r\n"),
    ("EXISTS gone", b":0\r\n"),
    ("HSET gone a 1", b":1\r\n"),
    ("HEXPIRE gone 0 FIELDS 1 a", b"*1\r\n:2\r\n"),
    ("EXISTS gone", b":0\r\n"),
    ("SET k 1", b"+OK\r\n"),
    ("HEXPIRE k x FIELDS 1 a", b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
    ("HTTL k FIELDS 0 a", b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
    ("HPERSIST k FIELDS 0 a", b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
    ("HGETEX k FIELDS 0 a", b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
    ("HSETEX k FIELDS 1 a b", b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
    ("DEBUG SET-ACTIVE-EXPIRE 1", b"+OK\r\n"),
)


@test
def fields_go_when_their_time_has_come(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        if t.real and w.exact(["HGETEX", "h", "FIELDS", "1", "a"]).startswith(b"-ERR unknown command"):
            raise Skip("the server does not have them")
        for command, reply in ROWS:
            same(w.exact(command.split()), reply, command)


if __name__ == "__main__":
    main()
