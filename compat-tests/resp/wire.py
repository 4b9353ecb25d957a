"""RESP byte by byte: exact replies, error texts, inline commands, limits, RESP3 types."""
import socket
import time

from compat import Skip, Wire, contains, main, same, test, until

WRONGTYPE = "-WRONGTYPE Operation against a key holding the wrong kind of value"
SYNTAX = "-ERR syntax error"
NOT_INT = "-ERR value is not an integer or out of range"


def version(w):
    text = w.do("INFO", "server").decode()
    line = [x for x in text.split("\r\n") if x.startswith("redis_version:")][0]
    return tuple(int(x) for x in line.split(":")[1].split(".")[:2])


@test
def unknown_names_are_null(t):
    with Wire(t) as w:
        w.send(w.pack("COMMAND", "INFO", "nosuch", "client|nosuch"))
        same((w.line(), w.line(), w.line()), (b"*2", b"$-1", b"$-1"))


@test
def a_client_sees_the_command_it_runs(t):
    with Wire(t) as w, Wire(t) as idle:
        idle.do("CLIENT", "SETNAME", "idle")
        text = w.do("CLIENT", "LIST").decode()
        contains(text, "cmd=client|list ")
        contains([x for x in text.split("\n") if "name=idle " in x][0], "cmd=client|setname ")


@test
def a_clients_name_is_as_long_as_it_likes(t):
    with Wire(t) as w:
        for n in (4097, 100_000):
            same(w.do("CLIENT", "SETNAME", "n" * n), "+OK")
            same(w.do("CLIENT", "GETNAME"), b"n" * n)
            w.do("HELLO", "2", "SETNAME", "h" * n)
            same(w.do("CLIENT", "GETNAME"), b"h" * n)
        if version(w) >= (7, 2):
            same(w.do("CLIENT", "SETINFO", "lib-name", "l" * n), "+OK")
            contains(w.do("CLIENT", "INFO").decode(), "lib-name=" + "l" * n + " ")


def exactly(w, command, reply):
    """The command is answered by these bytes."""
    w.send(w.pack(*command))
    got = b""
    while len(got) < len(reply):
        part = w.file.read(len(reply) - len(got))
        if not part:
            break
        got += part
    same(got, reply, " ".join(command))


@test
def scripts(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        lock = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
        limiter = "local c = redis.call('INCR', KEYS[1]) if c == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end return c"
        w.do("SET", "lock", "me")
        for command, reply in (
                (("EVAL", lock, "1", "lock", "you"), b":0\r\n"),
                (("EVAL", lock, "1", "lock", "me"), b":1\r\n"),
                (("EVAL", limiter, "1", "rate", "60000"), b":1\r\n"),
                (("EVAL", limiter, "1", "rate", "60000"), b":2\r\n"),
                (("EVAL", "redis.call('set', 'not' .. 'named', 1) return redis.call('get', 'notnamed')", "0"), b"$1\r\n1\r\n"),
                (("EVAL", "return {1, 2.9, 'x', {ok='fine'}, false, nil, 4}", "0"), b"*5\r\n:1\r\n:2\r\n$1\r\nx\r\n+fine\r\n$-1\r\n"),
                (("EVAL", "return cjson.encode({a = {1, 2}})", "0"), b"$11\r\n{\"a\":[1,2]}\r\n"),
                (("EVAL", "return cmsgpack.unpack(cmsgpack.pack('x'))", "0"), b"$1\r\nx\r\n"),
                (("EVAL", "return struct.pack('>I2c0b', 258, 'ab', -1)", "0"), b"$5\r\n\x01\x02ab\xff\r\n"),
                (("EVAL", "return {struct.unpack('<i2Bc0', ARGV[1])}", "0", "\x02\x01\x03abc"), b"*3\r\n:258\r\n$3\r\nabc\r\n:7\r\n"),
                (("EVAL", "return struct.size('!8bdx')", "0"), b":17\r\n"),
                (("EVAL", "return {bit.tohex(255), bit.tohex(255, 4), bit.tohex(255, -4)}", "0"), b"*3\r\n$8\r\n000000ff\r\n$4\r\n00ff\r\n$4\r\n00FF\r\n"),
                (("EVAL", "return bit.tohex(65535, -2147483648)", "0"), b"$8\r\n0000FFFF\r\n"),
                (("EVAL", "return {err = 'MY error'}", "0"), b"-MY error\r\n"),
                (("EVAL", "local a = {} for i = 1, 7999 do a[i] = i end return redis.call('rpush', KEYS[1], unpack(a))", "1", "many"), b":7999\r\n"),
                (("EVAL", "return redis.pcall('lpush', 'rate', 1)", "0"), WRONGTYPE.encode() + b"\r\n"),
                (("EVAL", "return 1", "2", "a"), b"-ERR Number of keys can't be greater than number of args\r\n"),
                (("EVALSHA", "0" * 40, "0"), b"-NOSCRIPT No matching script. Please use EVAL.\r\n"),
                (("SCRIPT", "LOAD", "return 1"), b"$40\r\ne0e1f9fabfc9d4800c877a703b823ac0578ff8db\r\n"),
                (("EVALSHA", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"), b":1\r\n"),
                (("SCRIPT", "KILL"), b"-NOTBUSY No scripts in execution right now.\r\n")):
            exactly(w, command, reply)
        for script, words in (
                ("return nothing", "Script attempted to access nonexistent global variable 'nothing'"),
                ("string.rep = 1", "Attempt to modify a readonly table"),
                ("return struct.pack('q', 1)", "bad argument #1 to 'pack' (invalid format option 'q')"),
                ("return struct.pack('I33', 1)", "integral size 33 is larger than limit of 32"),
                ("return struct.unpack('i', 'abc')", "bad argument #2 to 'unpack' (data string too short)"),
                ("return redis.call('nope')", "ERR Unknown Redis command called from script script: "),
                ("redis.call('set', 'half', 1) error('stop')", "stop script: ")):
            w.send(w.pack("EVAL", script, "0"))
            contains(w.line().decode(), words)
        same(w.do("GET", "half"), b"1")


@test
def exact_replies(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        for command, reply in (
                (("PING",), b"+PONG\r\n"),
                (("PING", "x"), b"$1\r\nx\r\n"),
                (("ECHO", ""), b"$0\r\n\r\n"),
                (("SET", "k", "v"), b"+OK\r\n"),
                (("GET", "k"), b"$1\r\nv\r\n"),
                (("GET", "absent"), b"$-1\r\n"),
                (("SET", "k", "v", "NX"), b"$-1\r\n"),
                (("EXISTS", "k", "k", "absent"), b":2\r\n"),
                (("TOUCH", "k", "k", "absent"), b":2\r\n"),
                (("LINDEX", "absent", "0"), b"$-1\r\n"),
                (("LINDEX", "absent", "abc"), b"$-1\r\n"),
                (("MGET", "k", "absent"), b"*2\r\n$1\r\nv\r\n$-1\r\n"),
                (("DEL", "k"), b":1\r\n"),
                (("HGETALL", "absent"), b"*0\r\n"),
                (("RPOP", "absent"), b"$-1\r\n"),
                (("RPOP", "absent", "2"), b"*-1\r\n"),
                (("BLPOP", "absent", "0.01"), b"*-1\r\n"),
                (("MULTI",), b"+OK\r\n"),
                (("GET", "k"), b"+QUEUED\r\n"),
                (("EXEC",), b"*1\r\n$-1\r\n"),
                (("MULTI",), b"+OK\r\n"),
                (("EXEC",), b"*0\r\n"),
                (("SELECT", "3"), b"+OK\r\n"),
                (("SELECT", "0"), b"+OK\r\n"),
        ):
            exactly(w, command, reply)


@test
def keys_and_names_of_commands(t):
    with Wire(t) as w:
        for command, flags in ((("SET", "k", "v", "NX"), ["+OW", "+update"]), (("SET", "k", "v", "GET"), ["+RW", "+access", "+update"]),
                               (("BITFIELD", "k", "GET", "u8", "0"), ["+RO", "+access"]),
                               (("BITFIELD", "k", "OVERFLOW", "SAT", "SET", "u8", "0", "1"), ["+RW", "+access", "+update"])):
            same(w.do("COMMAND", "GETKEYSANDFLAGS", *command), [[b"k", flags]], " ".join(command))
        if version(w) >= (7, 2):
            assert b"client|list" in w.do("COMMAND", "LIST")


@test
def names_like_the_last(t):
    """A server may remember the command it ran last: what is only like its name must not pass for it."""
    with Wire(t) as w:
        w.do("SET", "k", "v")
        for name, known in ((b"GET", True), (b"get", True), (b"GeT", True), (b"GET\0", False), (b"GETX", False), (b"GET", True),
                            (b"GE", False), (b"GETDE", False), (b"STRLEN", True), (b"STRLE", False), (b"STRLEN\0", False),
                            (b"STRLEN\0\0", False), (b"STRLENS", False), (b"STRLEN", True), (b"TRLEN", False), (b"", False)):
            answers = [w.do(name, b"k"), w.do(name, b"k")]
            same(answers[0], answers[1], repr(name))
            same(answers[0] in (b"v", 1), known, repr(name))


@test
def error_texts(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("SET", "s", "text")
        w.do("LPUSH", "l", "1")
        for command, reply in (
                (("NOSUCH",), "-ERR unknown command 'NOSUCH', with args beginning with: "),
                (("nosuch", "a", "bc"), "-ERR unknown command 'nosuch', with args beginning with: 'a' 'bc' "),
                (("GET",), "-ERR wrong number of arguments for 'get' command"),
                (("GET", "a", "b"), "-ERR wrong number of arguments for 'get' command"),
                (("MSET", "a"), "-ERR wrong number of arguments for 'mset' command"),
                (("MSET", "a", "b", "c"), "-ERR wrong number of arguments for 'mset' command"),
                (("HSET", "h", "f"), "-ERR wrong number of arguments for 'hset' command"),
                (("HSET", "h", "f", "v", "g"), "-ERR wrong number of arguments for 'hset' command"),
                (("SET", "k", "v", "BAD"), SYNTAX),
                (("SET", "k", "v", "NX", "XX"), SYNTAX),
                (("SET", "k", "v", "EX", "10", "PX", "10"), SYNTAX),
                (("SET", "k", "v", "EX", "10", "KEEPTTL"), SYNTAX),
                (("SET", "k", "v", "EX"), SYNTAX),
                (("SET", "k", "v", "EX", "0"), "-ERR invalid expire time in 'set' command"),
                (("SET", "k", "v", "PX", "-5"), "-ERR invalid expire time in 'set' command"),
                (("SET", "k", "v", "EX", "abc"), NOT_INT),
                (("SET", "k", "v", "EX", "9223372036854775807"), "-ERR invalid expire time in 'set' command"),
                (("GET", "l"), WRONGTYPE),
                (("TOUCH",), "-ERR wrong number of arguments for 'touch' command"),
                (("LINDEX", "l"), "-ERR wrong number of arguments for 'lindex' command"),
                (("LINDEX", "l", "abc"), NOT_INT),
                (("LINDEX", "l", "9223372036854775808"), NOT_INT),
                (("LINDEX", "s", "abc"), WRONGTYPE),
                (("INCR", "l"), WRONGTYPE),
                (("INCR", "s"), NOT_INT),
                (("HGET", "s", "f"), WRONGTYPE),
                (("LPUSH", "s", "x"), WRONGTYPE),
                (("SET", "l", "x", "GET"), WRONGTYPE),
                (("EXPIRE", "s", "abc"), NOT_INT),
                (("EXPIRE", "s", "9223372036854775807"), "-ERR invalid expire time in 'expire' command"),
                (("EXPIRE", "s", "10", "BAD"), "-ERR Unsupported option BAD"),
                (("EXPIRE", "s", "10", "NX", "GT"), "-ERR NX and XX, GT or LT options at the same time are not compatible"),
                (("EXPIRE", "s", "10", "LT", "GT"), "-ERR GT and LT options at the same time are not compatible"),
                (("RPOP", "l", "-1"), "-ERR value is out of range, must be positive"),
                (("BLPOP", "l", "abc"), "-ERR timeout is not a float or out of range"),
                (("BLPOP", "l", "-1"), "-ERR timeout is negative"),
                (("SELECT", "abc"), NOT_INT),
                (("SELECT", "99999"), "-ERR DB index is out of range"),
                (("EXEC",), "-ERR EXEC without MULTI"),
                (("DISCARD",), "-ERR DISCARD without MULTI"),
                (("SCAN", "abc"), "-ERR invalid cursor"),
                (("SCAN", "0", "COUNT", "0"), SYNTAX),
                (("SCAN", "0", "COUNT", "abc"), NOT_INT),
                (("SCAN", "0", "BAD", "1"), SYNTAX),
                (("CONFIG", "NOSUCH"), "-ERR unknown subcommand 'NOSUCH'. Try CONFIG HELP."),
                (("CLIENT", "NOSUCH"), "-ERR unknown subcommand 'NOSUCH'. Try CLIENT HELP."),
                (("CONFIG", "SET", "no-such-option", "1"),
                 "-ERR Unknown option or number of arguments for CONFIG SET - 'no-such-option'"),
                (("CLIENT", "SETNAME", "two words"), "-ERR Client names cannot contain spaces, newlines or special characters."),
                (("HELLO", "9"), "-NOPROTO unsupported protocol version"),
                (("HELLO", "abc"), "-ERR Protocol version is not an integer or out of range"),
                (("COMMAND", "NOSUCH"), "-ERR unknown subcommand 'NOSUCH'. Try COMMAND HELP."),
                (("FLUSHALL", "BAD"), SYNTAX),
        ):
            same(w.do(*command), reply, " ".join(command))
        same(w.do("PING"), "+PONG")
        same(w.do("GET", "s"), b"text")
        same(w.do("EXISTS", "k"), 0)


@test
def lists_in_the_midst(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("RPUSH", "l", *"abcabcabc")
        w.do("EXPIRE", "l", "100")
        for command, reply in (
                (("LPOS", "l", "b"), 1),
                (("LPOS", "l", "b", "RANK", "-1"), 7),
                (("LPOS", "l", "b", "COUNT", "0"), [1, 4, 7]),
                (("LPOS", "l", "b", "COUNT", "0", "MAXLEN", "5"), [1, 4]),
                (("LPOS", "l", "x"), None),
                (("LPOS", "l", "b", "RANK", "0"), "-ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use "
                                                  "negative to start from the end of the list"),
                (("LINSERT", "l", "BEFORE", "c", "x"), 10),
                (("LINSERT", "l", "AFTER", "none", "x"), -1),
                (("LINSERT", "none", "AFTER", "a", "x"), 0),
                (("LREM", "l", "-2", "a"), 2),
                (("LRANGE", "l", "0", "-1"), [b"a", b"b", b"x", b"c", b"b", b"c", b"b", b"c"]),
                (("LSET", "l", "-1", "end"), "+OK"),
                (("LSET", "l", "8", "end"), "-ERR index out of range"),
                (("LSET", "none", "0", "end"), "-ERR no such key"),
                (("LTRIM", "l", "1", "-2"), "+OK"),
                (("LMOVE", "l", "other", "LEFT", "RIGHT"), b"b"),
                (("RPOPLPUSH", "l", "l"), b"b"),
                (("LMPOP", "2", "none", "l", "LEFT", "COUNT", "2"), [b"l", [b"b", b"x"]]),
                (("BLMPOP", "0.01", "2", "none", "l", "RIGHT"), [b"l", [b"c"]]),
                (("LMPOP", "0", "l", "LEFT"), "-ERR numkeys should be greater than 0"),
                (("LMPOP", "1", "l", "LEFT", "COUNT", "0"), "-ERR count should be greater than 0"),
                (("BLMOVE", "none", "l", "LEFT", "RIGHT", "0.01"), None),
                (("LRANGE", "l", "0", "-1"), [b"c", b"b"]),
                (("TTL", "l"), 100),
                (("RPOPLPUSH", "other", "other"), b"b"),
                (("COMMAND", "GETKEYS", "LMPOP", "2", "a", "b", "LEFT"), [b"a", b"b"]),
                (("COMMAND", "GETKEYS", "LMOVE", "a", "b", "LEFT", "LEFT"), [b"a", b"b"]),
        ):
            same(w.do(*command), reply, " ".join(command))


@test
def sets_hashes_and_names(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("SADD", "a", "1", "2", "3", "4")
        w.do("SADD", "b", "3", "4", "5")
        w.do("HSET", "h", "f", "1.5")
        w.do("EXPIRE", "h", "100")
        for command, reply in (
                (("SINTERSTORE", "to", "a", "b"), 2),
                (("SUNIONSTORE", "to", "a", "b", "none"), 5),
                (("SDIFFSTORE", "to", "a", "b"), 2),
                (("SDIFFSTORE", "a", "a", "b"), 2),
                (("SINTER", "a", "none"), []),
                (("SINTERCARD", "2", "b", "b", "LIMIT", "2"), 2),
                (("SINTERCARD", "3", "a", "b"), "-ERR Number of keys can't be greater than number of args"),
                (("SINTER", "a", "h"), WRONGTYPE),
                (("SMOVE", "b", "a", "5"), 1),
                (("SMOVE", "b", "a", "9"), 0),
                (("SPOP", "b", "-1"), "-ERR value is out of range, must be positive"),
                (("SPOP", "none"), None),
                (("SPOP", "none", "2"), []),
                (("SRANDMEMBER", "none", "-5"), []),
                (("HINCRBYFLOAT", "h", "f", "1e1"), b"11.5"),
                (("HRANDFIELD", "h", "-2", "WITHVALUES"), [b"f", b"11.5", b"f", b"11.5"]),
                (("HSCAN", "h", "0", "MATCH", "f*"), [b"0", [b"f", b"11.5"]]),
                (("RENAME", "h", "a"), "+OK"),
                (("TTL", "a"), 100),
                (("TYPE", "a"), "+hash"),
                (("RENAMENX", "a", "b"), 0),
                (("RENAMENX", "a", "c"), 1),
                (("RENAME", "a", "b"), "-ERR no such key"),
                (("COPY", "c", "b"), 0),
                (("COPY", "c", "b", "REPLACE"), 1),
                (("COPY", "c", "c"), "-ERR source and destination objects are the same"),
                (("MOVE", "c", "1"), 1),
                (("EXISTS", "c"), 0),
                (("HGET", "b", "f"), b"11.5"),
                (("TTL", "b"), 100),
                (("COMMAND", "GETKEYS", "SINTERCARD", "2", "a", "b"), [b"a", b"b"]),
        ):
            same(w.do(*command), reply, " ".join(command))
        w.do("SADD", "many", *range(1000))
        taken = {x for _ in range(10) for x in w.do("SPOP", "many", "50")}
        same((len(taken), w.do("SCARD", "many")), (500, 500))
        same(len(set(w.do("SRANDMEMBER", "many", "400"))), 400)
        seen, cursor = set(), b"0"
        while True:
            cursor, part = w.do("SSCAN", "many", cursor, "COUNT", "7")
            seen |= set(part)
            if cursor == b"0":
                break
        same(seen, set(w.do("SMEMBERS", "many")))


@test
def sorted_sets(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        for command, reply in (
                (("ZADD", "z", "1", "a", "2", "b", "3", "c", "2", "bb"), 4),
                (("ZADD", "z", "NX", "9", "a", "4", "d"), 1),
                (("ZADD", "z", "XX", "CH", "1.5", "a", "4", "new"), 1),
                (("ZADD", "z", "GT", "CH", "1", "a", "5", "d"), 1),
                (("ZADD", "z", "INCR", "0.5", "a"), b"2"),
                (("ZADD", "z", "NX", "INCR", "0.5", "a"), None),
                (("ZADD", "z", "NX", "XX", "1", "a"), "-ERR XX and NX options at the same time are not compatible"),
                (("ZADD", "z", "GT", "LT", "1", "a"), "-ERR GT, LT, and/or NX options at the same time are not compatible"),
                (("ZADD", "z", "INCR", "1", "a", "2", "b"), "-ERR INCR option supports a single increment-element pair"),
                (("ZADD", "z", "nan", "a"), "-ERR value is not a valid float"),
                (("ZADD", "z", "1", "a", "2"), SYNTAX),
                (("ZADD", "inf", "inf", "a"), 1),
                (("ZINCRBY", "inf", "-inf", "a"), "-ERR resulting score is not a number (NaN)"),
                (("ZRANGE", "z", "0", "-1", "WITHSCORES"), [b"a", b"2", b"b", b"2", b"bb", b"2", b"c", b"3", b"d", b"5"]),
                (("ZRANGE", "z", "(2", "+inf", "BYSCORE", "LIMIT", "1", "5"), [b"d"]),
                (("ZRANGE", "z", "0", "1", "REV"), [b"d", b"c"]),
                (("ZRANGE", "z", "0", "1", "LIMIT", "0", "1"), "-ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"),
                (("ZREVRANGEBYSCORE", "z", "3", "2", "LIMIT", "0", "2"), [b"c", b"bb"]),
                (("ZRANGEBYLEX", "z", "[a", "(bb"), [b"a", b"b"]),
                (("ZRANGEBYLEX", "z", "a", "b"), "-ERR min or max not valid string range item"),
                (("ZCOUNT", "z", "(2", "5"), 2),
                (("ZCOUNT", "z", "x", "5"), "-ERR min or max is not a float"),
                (("ZRANK", "z", "c"), 3),
                (("ZREVRANK", "z", "c"), 1),
                (("ZRANK", "z", "none"), None),
                (("ZSCORE", "z", "c"), b"3"),
                (("ZMSCORE", "z", "c", "none"), [b"3", None]),
                (("ZRANGESTORE", "part", "z", "1", "2"), 2),
                (("SADD", "s", "b", "x"), 2),
                (("ZUNIONSTORE", "u", "2", "part", "s", "WEIGHTS", "2", "3"), 3),
                (("ZRANGE", "u", "0", "-1", "WITHSCORES"), [b"x", b"3", b"bb", b"4", b"b", b"7"]),
                (("ZINTER", "2", "z", "s", "AGGREGATE", "MIN", "WITHSCORES"), [b"b", b"1"]),
                (("ZDIFF", "2", "part", "s"), [b"bb"]),
                (("ZINTERCARD", "2", "z", "u", "LIMIT", "1"), 1),
                (("ZADD", "five", "5", "m"), 1),
                (("ZADD", "endless", "inf", "m", "1", "n"), 2),
                (("ZINTER", "2", "five", "endless", "WEIGHTS", "1", "0", "WITHSCORES"), [b"m", b"0"]),
                (("ZINTER", "2", "five", "endless", "WEIGHTS", "1", "0", "AGGREGATE", "MIN", "WITHSCORES"), [b"m", b"5"]),
                (("DEL", "five", "endless"), 2),
                (("ZUNION", "0", "z"), "-ERR at least 1 input key is needed for 'zunion' command"),
                (("ZPOPMIN", "z"), [b"a", b"2"]),
                (("ZPOPMAX", "z", "2"), [b"d", b"5", b"c", b"3"]),
                (("BZPOPMIN", "none", "z", "0.01"), [b"z", b"b", b"2"]),
                (("ZMPOP", "2", "none", "z", "MIN", "COUNT", "5"), [b"z", [[b"bb", b"2"]]]),
                (("EXISTS", "z"), 0),
                (("BZPOPMAX", "z", "0.01"), None),
                (("ZREMRANGEBYRANK", "u", "0", "0"), 1),
                (("ZREMRANGEBYSCORE", "u", "-inf", "(7"), 1),
                (("ZSCAN", "u", "0"), [b"0", [b"b", b"7"]]),
                (("ZRANDMEMBER", "u", "-2", "WITHSCORES"), [b"b", b"7", b"b", b"7"]),
                (("GET", "u"), WRONGTYPE),
                (("ZADD", "s", "1", "x"), WRONGTYPE),
                (("TYPE", "u"), "+zset"),
                (("OBJECT", "ENCODING", "u"), b"listpack"),
                (("COMMAND", "GETKEYS", "ZUNIONSTORE", "to", "2", "a", "b"), [b"to", b"a", b"b"]),
        ):
            same(w.do(*command), reply, " ".join(command))
        w.do("HELLO", "3")
        w.do("ZADD", "big", *[x for i in range(1000) for x in ((i * 7919) % 1000, "m%03d" % ((i * 7919) % 1000))])
        same(w.do("OBJECT", "ENCODING", "big"), b"skiplist")
        same(w.do("ZRANGE", "big", "500", "501", "WITHSCORES"), [[b"m500", 500.0], [b"m501", 501.0]])
        same(w.do("ZRANK", "big", "m777"), 777)
        same(w.do("ZPOPMAX", "big"), [b"m999", 999.0])
        same(w.do("ZREMRANGEBYSCORE", "big", "100", "899"), 800)
        same(w.do("ZCARD", "big"), 199)


@test
def places_in_sorted_sets(t):
    around = ("GEOSEARCH", "Sicily", "FROMLONLAT", "15", "37")
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("SET", "s", "text")
        for command, reply in (
                (("GEOADD", "Sicily", "13.361389", "38.115556", "Palermo", "15.087269", "37.502669", "Catania"), 2),
                (("GEOADD", "Sicily", "XX", "CH", "13.361389", "38.115556", "Catania", "1", "2", "new"), 1),
                (("GEOADD", "Sicily", "CH", "15.087269", "37.502669", "Catania"), 1),
                (("GEOADD", "Sicily", "NX", "XX", "1", "2", "a"), SYNTAX),
                (("GEOADD", "Sicily", "181", "2", "a"), "-ERR invalid longitude,latitude pair 181.000000,2.000000"),
                (("ZSCORE", "Sicily", "Palermo"), b"3479099956230698"),
                (("GEODIST", "Sicily", "Palermo", "Catania"), b"166274.1516"),
                (("GEODIST", "Sicily", "Palermo", "Catania", "mi"), b"103.3182"),
                (("GEODIST", "Sicily", "Palermo", "none"), None),
                (("GEODIST", "Sicily", "Palermo", "Catania", "ly"), "-ERR unsupported unit provided. please use M, KM, FT, MI"),
                (("GEOHASH", "Sicily", "Palermo", "none"), [b"sqc8b49rny0", None]),
                (("GEOPOS", "Sicily", "Palermo", "none"), [[b"13.36138933897018433", b"38.11555639549629859"], None]),
                (("GEOADD", "Sicily", "12.758489", "38.788135", "edge1", "17.241510", "38.788135", "edge2"), 2),
                (around + ("BYRADIUS", "200", "km", "ASC"), [b"Catania", b"Palermo"]),
                (around + ("BYBOX", "400", "400", "km", "DESC", "WITHDIST", "COUNT", "2"), [[b"edge1", b"279.7405"], [b"edge2", b"279.7403"]]),
                (around + ("BYRADIUS", "200", "km", "COUNT", "1", "ANY", "WITHHASH"), [[b"Palermo", 3479099956230698]]),
                (around + ("ASC", "DESC"), "-ERR exactly one of BYRADIUS and BYBOX can be specified for GEOSEARCH"),
                (around + ("BYRADIUS", "200", "km", "ANY"), "-ERR the ANY argument requires COUNT argument"),
                (around + ("BYRADIUS", "-1", "km"), "-ERR radius cannot be negative"),
                (("GEOSEARCH", "Sicily", "FROMMEMBER", "none", "BYRADIUS", "1", "m"), "-ERR could not decode requested zset member"),
                (("GEOSEARCHSTORE", "near", "Sicily", "FROMMEMBER", "Palermo", "BYRADIUS", "200", "km", "STOREDIST"), 3),
                (("ZRANGE", "near", "0", "-1"), [b"Palermo", b"edge1", b"Catania"]),
                (("GEORADIUS", "Sicily", "15", "37", "200", "km", "ASC", "STORE", "near"), 2),
                (("ZSCORE", "near", "Palermo"), b"3479099956230698"),
                (("GEORADIUS_RO", "Sicily", "15", "37", "200", "km", "STORE", "near"), SYNTAX),
                (("GEORADIUSBYMEMBER", "Sicily", "Palermo", "1", "km", "WITHDIST"), [[b"Palermo", b"0.0000"]]),
                (("GEORADIUSBYMEMBER", "none", "Palermo", "1", "km", "STORE", "near"), 0),
                (("EXISTS", "near"), 0),
                (("GEOSEARCH", "s", "FROMLONLAT", "x", "y", "BYRADIUS", "1", "m"), WRONGTYPE),
                (("COMMAND", "GETKEYS", "GEORADIUS", "a", "1", "2", "3", "m", "STOREDIST", "b"), [b"a", b"b"]),
        ):
            same(w.do(*command), reply, " ".join(command))


@test
def hyperloglogs(t):
    """Their bytes are the same as Redis', so that one may be carried over by GET and SET."""
    corrupted = "-INVALIDOBJ Corrupted HLL object detected"
    with Wire(t) as w:
        w.do("FLUSHALL")
        registers = b"\x60\xf3\x80\x50\xb1\x84\x4b\xfb\x80\x42\x5a"
        for command, reply in (
                (("PFADD", "h", "a", "b", "c"), 1),
                (("PFADD", "h", "a", "b", "c"), 0),
                (("GET", "h"), b"HYLL\1\0\0\0\0\0\0\0\0\0\0\x80" + registers),
                (("PFCOUNT", "h"), 3),
                (("GET", "h"), b"HYLL\1\0\0\0\3\0\0\0\0\0\0\0" + registers),
                (("SET", "carried", b"HYLL\1\0\0\0\0\0\0\0\0\0\0\x80" + registers), "+OK"),
                (("PFADD", "carried", "d"), 1),
                (("PFCOUNT", "h", "carried", "none"), 4),
                (("PFADD", "empty"), 1),
                (("PFCOUNT", "empty"), 0),
                (("PFMERGE", "all", "h", "carried"), "+OK"),
                (("WATCH", "all"), "+OK"),
                (("PFMERGE", "all", "h"), "+OK"),
                (("MULTI",), "+OK"),
                (("EXEC",), None),
                (("PFCOUNT", "all"), 4),
                (("PFDEBUG", "ENCODING", "all"), "+sparse"),
                (("PFDEBUG", "DECODE", "h"), b"Z:8436 v:1,1 Z:4274 v:2,1 Z:3068 v:1,1 Z:603"),
                (("PFDEBUG", "TODENSE", "all"), 1),
                (("STRLEN", "all"), 12304),
                (("PFCOUNT", "all"), 4),
                (("PFMERGE", "h", "all"), "+OK"),
                (("STRLEN", "h"), 12304),
                (("PFDEBUG", "GETREG", "none"), "-ERR The specified key does not exist"),
                (("APPEND", "carried", "hello"), 35),
                (("PFCOUNT", "carried"), corrupted),
                (("PFCOUNT", "carried", "h"), corrupted),
                (("PFMERGE", "h", "carried"), corrupted),
                (("SETRANGE", "carried", "0", "0123"), 35),
                (("PFADD", "carried", "x"), "-WRONGTYPE Key is not a valid HyperLogLog string value."),
                (("LPUSH", "l", "x"), 1),
                (("PFADD", "l", "x"), WRONGTYPE),
                (("PFCOUNT", "l"), WRONGTYPE),
                (("CONFIG", "SET", "hll-sparse-max-bytes", "30"), "+OK"),
                (("PFADD", "small", *"abcdefghijk"), 1),
                (("PFDEBUG", "ENCODING", "small"), "+dense"),
                (("CONFIG", "SET", "hll-sparse-max-bytes", "3000"), "+OK"),
                (("PFCOUNT", "small"), 11),
        ):
            same(w.do(*command), reply, " ".join(str(x) for x in command))


@test
def strings_as_bits(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("SET", "s", "foobar")
        for command, reply in (
                (("SETBIT", "b", "7", "1"), 0),
                (("SETBIT", "b", "7", "0"), 1),
                (("SETBIT", "b", "100", "1"), 0),
                (("STRLEN", "b"), 13),
                (("GETBIT", "b", "100"), 1),
                (("GETBIT", "b", "4294967296"), "-ERR bit offset is not an integer or out of range"),
                (("SETBIT", "b", "1", "2"), "-ERR bit is not an integer or out of range"),
                (("BITCOUNT", "s"), 26),
                (("BITCOUNT", "s", "1", "1"), 6),
                (("BITCOUNT", "s", "5", "30", "BIT"), 17),
                (("BITPOS", "s", "1", "2"), 17),
                (("BITPOS", "none", "0"), 0),
                (("BITOP", "XOR", "x", "s", "s"), 6),
                (("BITCOUNT", "x"), 0),
                (("BITOP", "NOT", "x", "s", "s"), "-ERR BITOP NOT must be called with a single source key."),
                (("BITFIELD", "f", "SET", "u8", "#1", "200", "GET", "i8", "8", "OVERFLOW", "SAT", "INCRBY", "u8", "8", "100",
                  "OVERFLOW", "FAIL", "INCRBY", "u8", "8", "1"), [0, -56, 255, None]),
                (("BITFIELD_RO", "f", "SET", "u8", "0", "1"), "-ERR BITFIELD_RO only supports the GET subcommand"),
                (("SET", "t", "mybaro"), "+OK"),
                (("LCS", "s", "t"), b"bar"),
                (("LCS", "s", "t", "IDX", "WITHMATCHLEN"), [b"matches", [[[3, 5], [2, 4], 3]], b"len", 3]),
                (("COMMAND", "GETKEYS", "BITOP", "AND", "to", "a", "b"), [b"to", b"a", b"b"]),
        ):
            same(w.do(*command), reply, " ".join(command))


@test
def keyspace_events(t):
    with Wire(t) as w, Wire(t) as told:
        w.do("FLUSHALL")
        same(w.do("CONFIG", "SET", "notify-keyspace-events", "KEA"), "+OK")
        told.do("PSUBSCRIBE", "__key*@0__:*")
        for command, events in (
                (("SET", "k", "v", "EX", "100"), [("k", "set"), ("k", "expire")]),
                (("INCR", "n"), [("n", "incrby")]),
                (("DEL", "k", "none"), [("k", "del")]),
                (("RPUSH", "a", "x"), [("a", "rpush")]),
                (("LMOVE", "a", "b", "LEFT", "RIGHT"), [("b", "rpush"), ("a", "lpop"), ("a", "del")]),
                (("RENAME", "b", "c"), [("b", "rename_from"), ("c", "rename_to")]),
                (("ZADD", "z", "1", "m"), [("z", "zadd")]),
                (("ZPOPMIN", "z"), [("z", "zpopmin"), ("z", "del")]),
                (("PEXPIRE", "c", "20"), [("c", "expire")]),
                (None, [("c", "expired")]),
        ):
            if command is not None:
                w.do(*command)
            for key, event in events:
                same(told.reply()[2:], [b"__keyspace@0__:" + key.encode(), event.encode()], str(command))
                same(told.reply()[2:], [b"__keyevent@0__:" + event.encode(), key.encode()], str(command))
        same(w.do("CONFIG", "SET", "notify-keyspace-events", ""), "+OK")


@test
def config_that_clients_set(t):
    """What frameworks read and set when they connect, and the words for what cannot be."""
    failed = "-ERR CONFIG SET failed (possibly related to argument '%s') - %s"
    with Wire(t) as w:
        for name in ("databases", "maxmemory-policy", "appendonly", "save", "notify-keyspace-events", "client-output-buffer-limit",
                     "slave-read-only", "hash-max-ziplist-value", "lua-time-limit", "protected-mode"):
            same(w.do("CONFIG", "GET", name)[0], name.encode())
        for name, value, other in (("tcp-keepalive", "60", "300"), ("stop-writes-on-bgsave-error", "no", "yes"), ("timeout", "100", "0"),
                                   ("slowlog-max-len", "64", "128"), ("rdbcompression", "no", "yes"), ("maxmemory", "1073741824", "0"),
                                   ("save", "3600 1", ""), ("slave-lazy-flush", "yes", "no"), ("lua-time-limit", "777", "5000")):
            for v in (value, other):
                same(w.do("CONFIG", "SET", name, v), "+OK", name)
                same(w.do("CONFIG", "GET", name.upper()), [name.upper().encode(), v.encode()])
        same(w.do("CONFIG", "SET", "maxmemory", "1gb", "timeout", "7"), "+OK")
        same(w.do("CONFIG", "GET", "maxmemory"), [b"maxmemory", b"1073741824"])
        same(w.do("CONFIG", "SET", "maxmemory", "0", "timeout", "0"), "+OK")
        for command, why in ((("stop-writes-on-bgsave-error", "maybe"), "argument must be 'yes' or 'no'"),
                             (("tcp-keepalive", "often"), "argument couldn't be parsed into an integer"),
                             (("cluster-enabled", "maybe"), "can't set immutable config"),
                             (("maxmemory", "much"), "argument must be a memory value"),
                             (("timeout", "1", "timeout", "2"), "duplicate parameter")):
            same(w.do("CONFIG", "SET", *command), failed % (command[0], why))
        same(w.do("CONFIG", "SET", "timeout", "5", "no-such-option", "1"),
             "-ERR Unknown option or number of arguments for CONFIG SET - 'no-such-option'")
        same(w.do("CONFIG", "GET", "timeout"), [b"timeout", b"0"])
        same(w.do("CONFIG", "SET", "notify-keyspace-events", "KExg"), "+OK")
        same(w.do("CONFIG", "GET", "notify-keyspace-events"), [b"notify-keyspace-events", b"gxKE"])
        contains(w.do("CONFIG", "SET", "notify-keyspace-events", "Q"), "Invalid event class character")
        same(w.do("CONFIG", "SET", "notify-keyspace-events", ""), "+OK")
        same(w.do("CONFIG", "SET", "maxmemory-policy", "any"),
             failed % ("maxmemory-policy", "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, volatile-ttl, "
                                           "allkeys-lru, allkeys-lfu, allkeys-random, noeviction"))
        for policy in ("allkeys-lfu", "volatile-ttl", "noeviction"):
            same(w.do("CONFIG", "SET", "maxmemory-policy", policy), "+OK")
            same(w.do("CONFIG", "GET", "maxmemory-policy"), [b"maxmemory-policy", policy.encode()])


@test
def select_of_a_bad_index(t):
    with Wire(t) as w:
        same(w.do("SELECT", "-1"), "-ERR DB index is out of range")
        same(w.do("SELECT", ""), NOT_INT)
        same(w.do("SET", "still", "here"), "+OK")


@test
def expire_options(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("SET", "k", "v")
        for command, reply in (
                (("EXPIRE", "k", "100", "XX"), 0),
                (("EXPIRE", "k", "100", "NX"), 1),
                (("EXPIRE", "k", "200", "NX"), 0),
                (("EXPIRE", "k", "50", "GT"), 0),
                (("EXPIRE", "k", "200", "GT"), 1),
                (("EXPIRE", "k", "300", "LT"), 0),
                (("EXPIRE", "k", "100", "LT"), 1),
                (("EXPIRE", "k", "150", "XX"), 1),
        ):
            same(w.do(*command), reply, " ".join(command))
        assert 148 <= w.do("TTL", "k") <= 150


@test
def inline_commands(t):
    with Wire(t) as w:
        w.send("PING\r\n")
        same(w.reply(), "+PONG")
        w.send("ping\n")
        same(w.reply(), "+PONG")
        w.send("SET inline 'a \"quoted\" value'\r\nGET inline\r\n")
        same((w.reply(), w.reply()), ("+OK", b'a "quoted" value'))
        w.send('SET inline "\\x41\\n\\t\\"end"\r\n  GET   inline  \r\n')
        same((w.reply(), w.reply()), ("+OK", b'A\n\t"end'))
        w.send("\r\n\r\nPING\r\n")
        same(w.reply(), "+PONG")
        w.send('SET k "unbalanced\r\n')
        same(w.reply(), "-ERR Protocol error: unbalanced quotes in request")
        same(w.closed(), True)


@test
def protocol_errors_close_the_connection(t):
    for data, reply in (
            (b"*abc\r\n", "-ERR Protocol error: invalid multibulk length"),
            (b"*2147483648\r\n", "-ERR Protocol error: invalid multibulk length"),
            (b"*1\r\n:5\r\n", "-ERR Protocol error: expected '$', got ':'"),
            (b"*1\r\n$abc\r\n", "-ERR Protocol error: invalid bulk length"),
            (b"*1\r\n$-5\r\n", "-ERR Protocol error: invalid bulk length"),
            (b"*1\r\n$99999999999\r\n", "-ERR Protocol error: invalid bulk length"),
    ):
        with Wire(t) as w:
            w.send(data)
            same(w.reply(), reply, repr(data))
            same(w.closed(), True)
    with Wire(t) as w:
        same(w.do("PING"), "+PONG")


@test
def inline_request_has_a_limit(t):
    with Wire(t) as w:
        try:
            w.send(b"A" * (70 * 1024))
            same(w.reply(), "-ERR Protocol error: too big inline request")
        except (ConnectionResetError, BrokenPipeError):
            pass
        same(w.closed(), True)


@test
def empty_and_null_multibulk_are_ignored(t):
    with Wire(t) as w:
        w.send(b"*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n")
        same(w.reply(), "+PONG")


@test
def bytes_may_come_one_by_one(t):
    with Wire(t) as w:
        for b in Wire.pack("SET", "slow", "a\r\nb") + Wire.pack("GET", "slow") + b"PING\r\n":
            w.send(bytes([b]))
        same((w.reply(), w.reply(), w.reply()), ("+OK", b"a\r\nb", "+PONG"))


@test
def long_pipeline_in_one_write(t):
    with Wire(t, timeout=30) as w:
        n = 20000
        import threading
        data = b"".join(Wire.pack("SET", "p%d" % (i % 1000), i) + Wire.pack("GET", "p%d" % (i % 1000)) for i in range(n))
        th = threading.Thread(target=w.send, args=(data,))
        th.start()
        for i in range(n):
            same(w.reply(), "+OK")
            same(w.reply(), b"%d" % i)
        th.join()


@test
def transaction_errors(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("MULTI")
        same(w.do("MULTI"), "-ERR MULTI calls can not be nested")
        same(w.do("WATCH", "k"), "-ERR WATCH inside MULTI is not allowed")
        same(w.do("SET", "k", "v"), "+QUEUED")
        same(w.do("EXEC"), ["+OK"])
        w.do("MULTI")
        same(w.do("SET", "k", "other"), "+QUEUED")
        same(w.do("NOSUCH"), "-ERR unknown command 'NOSUCH', with args beginning with: ")
        same(w.do("GET"), "-ERR wrong number of arguments for 'get' command")
        same(w.do("EXEC"), "-EXECABORT Transaction discarded because of previous errors.")
        same(w.do("GET", "k"), b"v")
        same(w.do("WATCH", "k"), "+OK")
        with Wire(t) as other:
            other.do("SET", "k", "changed")
        w.do("MULTI")
        w.do("SET", "k", "mine")
        same(w.do("EXEC"), None)
        same(w.do("GET", "k"), b"changed")
        # A key that had expired when it was watched was none; who removes it changes nothing.
        w.do("SET", "gone", "1", "PX", "1")
        time.sleep(0.01)
        w.do("WATCH", "gone")
        until("it is removed", lambda: w.do("DBSIZE") == 1)
        w.do("MULTI")
        w.do("PING")
        same(w.do("EXEC"), ["+PONG"])


@test
def sort_by_and_get_other_keys(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        w.do("RPUSH", "ids", "3", "1", "10", "2")
        w.do("MSET", "weight:1", "30", "weight:2", "20", "weight:3", "10", "weight:10", "x")
        w.do("HSET", "user:3", "name", "carl")
        same(w.do("SORT", "ids"), [b"1", b"2", b"3", b"10"])
        same(w.do("SORT", "ids", "ALPHA", "DESC", "LIMIT", "1", "2"), [b"2", b"10"])
        same(w.do("SORT", "ids", "BY", "nosort", "DESC"), [b"2", b"10", b"1", b"3"])
        same(w.do("SORT", "ids", "BY", "weight:*"), "-ERR One or more scores can't be converted into double")
        w.do("SET", "weight:10", "40")
        got = w.do("SORT_RO", "ids", "BY", "weight:*", "GET", "#", "GET", "user:*->name", "LIMIT", "0", "2")
        same(got, [b"3", b"carl", b"2", None])
        w.do("MULTI")
        w.do("SORT", "ids", "GET", "user:*->name", "STORE", "out")
        w.do("LRANGE", "out", "0", "-1")
        same(w.do("EXEC"), [4, [b"", b"", b"carl", b""]])
        same(w.do("SORT", "none", "STORE", "out"), 0)
        same(w.do("EXISTS", "out"), 0)
        same(w.do("SORT", "weight:1"), "-WRONGTYPE Operation against a key holding the wrong kind of value")
        same(w.do("SORT", "ids", "BY"), "-ERR syntax error")
        same(w.do("SORT_RO", "ids", "STORE", "out"), "-ERR syntax error")
        w.do("SADD", "set", "b", "aa", "a")
        same(w.do("EVAL", "return redis.call('sort', KEYS[1], 'by', 'nosort')", "1", "set"), [b"a", b"aa", b"b"])
        same(w.do("COMMAND", "GETKEYS", "SORT", "a", "BY", "store", "STORE", "b"), [b"a", b"b"])


@test
def quit_answers_and_closes(t):
    with Wire(t) as w:
        w.send("PING\r\nQUIT\r\nPING\r\n")
        same((w.reply(), w.reply()), ("+PONG", "+OK"))
        same(w.closed(), True)


@test
def hello_and_resp3_types(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        two = w.do("HELLO")
        same(two[0], b"server")
        three = w.do("HELLO", "3", "SETNAME", "me")
        same(sorted(three), sorted([b"server", b"version", b"proto", b"id", b"mode", b"role", b"modules"]))
        same((three[b"proto"], three[b"server"], three[b"mode"], three[b"role"]), (3, b"redis", b"standalone", b"master"))
        same(w.do("CLIENT", "GETNAME"), b"me")
        w.send(w.pack("GET", "absent"))
        same(w.line(), b"_")
        w.do("HSET", "h", "a", "1")
        w.send(w.pack("HGETALL", "h"))
        same(w.line(), b"%1")
        w.line(), w.line(), w.line(), w.line()
        assert w.do("LOLWUT").startswith(b"txt:Redis ver. ")
        w.send(w.pack("BLPOP", "absent", "0.01"))
        same(w.line(), b"_")
        w.send(w.pack("SUBSCRIBE", "c"))
        same(w.line(), b">3")
        for _ in range(5):
            w.line()
        # In RESP3 a subscribed connection goes on taking commands.
        same(w.do("PING"), "+PONG")
        same(w.do("HELLO", "2")[0], b"server")
        w.send(w.pack("UNSUBSCRIBE", "c"))
        same(w.line(), b"*3")


@test
def subscribed_resp2_takes_only_pubsub_commands(t):
    with Wire(t) as w, Wire(t) as other:
        same(w.do("SUBSCRIBE", "a", "b"), [b"subscribe", b"a", 1])
        same(w.reply(), [b"subscribe", b"b", 2])
        contains(w.do("GET", "k"), "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
                                   "allowed in this context")
        same(w.do("PING"), [b"pong", b""])
        same(w.do("PING", "x"), [b"pong", b"x"])
        same(other.do("PUBLISH", "a", "m"), 1)
        same(w.reply(), [b"message", b"a", b"m"])
        same(w.do("UNSUBSCRIBE", "never"), [b"unsubscribe", b"never", 2])
        same(sorted([w.do("UNSUBSCRIBE")[2], w.reply()[2]]), [0, 1])
        same(w.do("UNSUBSCRIBE"), [b"unsubscribe", None, 0])
        same(w.do("PING"), "+PONG")


@test
def shard_channels_and_cluster_commands_without_a_cluster(t):
    with Wire(t) as w, Wire(t) as other:
        same(w.do("SSUBSCRIBE", "sc", "another"), [b"ssubscribe", b"sc", 1])
        same(w.reply(), [b"ssubscribe", b"another", 2])
        same(other.do("SPUBLISH", "sc", "hello"), 1)
        same(w.reply(), [b"smessage", b"sc", b"hello"])
        same(other.do("PUBLISH", "sc", "not for it"), 0)
        same(other.do("PUBSUB", "SHARDCHANNELS", "s*"), [b"sc"])
        same(other.do("PUBSUB", "SHARDNUMSUB", "sc", "none"), [b"sc", 1, b"none", 0])
        same(other.do("PUBSUB", "CHANNELS"), [])
        same(w.do("SUNSUBSCRIBE", "sc"), [b"sunsubscribe", b"sc", 1])
        same(w.do("SUNSUBSCRIBE"), [b"sunsubscribe", b"another", 0])
        same(w.do("SUNSUBSCRIBE"), [b"sunsubscribe", None, 0])
        same(w.do("PING"), "+PONG")
        same(w.do("COMMAND", "INFO", "ssubscribe")[0][3:6], [1, -1, 1])
        for command in (("CLUSTER", "INFO"), ("CLUSTER", "SLOTS"), ("CLUSTER", "KEYSLOT", "x"), ("READONLY",), ("READWRITE",), ("ASKING",)):
            same(w.do(*command), "-ERR This instance has cluster support disabled")


@test
def command_docs_and_info(t):
    with Wire(t) as w:
        docs = w.do("COMMAND", "DOCS", "get", "nosuch")
        same(docs[0], b"get")
        entry = dict(zip(docs[1][::2], docs[1][1::2]))
        for field in (b"summary", b"since", b"group"):
            assert field in entry, field
        same(entry[b"group"], b"string")
        same(len(docs), 2)
        info = w.do("COMMAND", "INFO", "get", "nosuch")
        same(info[0][:2], [b"get", 2])
        assert "+readonly" in info[0][2] and "+fast" in info[0][2], info[0][2]
        same(info[0][3:6], [1, 1, 1])
        same(info[1], None)
        count = w.do("COMMAND", "COUNT")
        same(len(w.do("COMMAND")), count)


@test
def client_setinfo(t):
    with Wire(t) as w:
        if version(w) < (7, 2):
            raise Skip("CLIENT SETINFO came with Redis 7.2")
        same(w.do("CLIENT", "SETINFO", "LIB-NAME", "wire"), "+OK")
        same(w.do("CLIENT", "SETINFO", "LIB-VER", "1.2"), "+OK")
        contains(w.do("CLIENT", "LIST").decode(), "lib-name=wire lib-ver=1.2")
        same(w.do("CLIENT", "SETINFO", "lib-name", "two words"),
             "-ERR lib-name cannot contain spaces, newlines or special characters.")
        same(w.do("CLIENT", "SETINFO", "nosuch", "x"), "-ERR Unrecognized option 'nosuch'")


@test
def client_list_drops_who_left(t):
    with Wire(t) as w:
        other = Wire(t)
        same(other.do("CLIENT", "SETNAME", "leaves"), "+OK")
        contains(w.do("CLIENT", "LIST").decode(), "name=leaves")
        other.close()
        until("it is gone", lambda: b"name=leaves" not in w.do("CLIENT", "LIST"))


@test
def blocked_client_that_leaves_takes_nothing(t):
    with Wire(t) as w:
        w.do("FLUSHALL")
        gone = Wire(t)
        gone.do("CLIENT", "SETNAME", "blocked")
        gone.send(gone.pack("BLPOP", "list", "0"))
        until("it blocks", lambda: b"cmd=blpop" in w.do("CLIENT", "LIST"))
        gone.close()
        until("it is gone", lambda: b"name=blocked" not in w.do("CLIENT", "LIST"))
        same(w.do("LPUSH", "list", "kept"), 1)
        same(w.do("RPOP", "list"), b"kept")


@test
def commands_behind_a_blocked_one_wait(t):
    with Wire(t) as w, Wire(t) as other:
        w.do("FLUSHALL")
        w.send(w.pack("BLPOP", "list", "0") + w.pack("ECHO", "after"))
        until("it blocks", lambda: b"cmd=blpop" in other.do("CLIENT", "LIST"))
        w.sock.settimeout(0.2)
        try:
            early = w.sock.recv(1)
            raise AssertionError("answered too early: %r" % early)
        except (socket.timeout, TimeoutError):
            pass
        w.sock.settimeout(10)
        w.file = w.sock.makefile("rb")
        other.do("LPUSH", "list", "x")
        same(w.reply(), [b"list", b"x"])
        same(w.reply(), b"after")


@test
def many_connections(t):
    wires = [Wire(t) for _ in range(500)]
    for i, w in enumerate(wires):
        w.send(w.pack("SET", "conn:%d" % i, i))
    for w in wires:
        same(w.reply(), "+OK")
    for i, w in enumerate(wires):
        w.send(w.pack("GET", "conn:%d" % i))
    for i, w in enumerate(wires):
        same(w.reply(), b"%d" % i)
        w.close()


@test
def a_client_that_never_reads_does_not_stop_others(t):
    with Wire(t) as w, Wire(t) as lazy:
        w.do("SET", "big", b"x" * 100000)
        lazy.sock.setblocking(False)
        request = Wire.pack("GET", "big") * 50
        end = time.monotonic() + 2
        while time.monotonic() < end:
            try:
                lazy.sock.send(request)
            except (BlockingIOError, ConnectionResetError, BrokenPipeError):
                break
        for i in range(200):
            same(w.do("PING"), "+PONG")


if __name__ == "__main__":
    main()
