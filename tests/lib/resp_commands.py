"""A Redis connection to a node, and a sample call of every write command."""

import re

from wire import Resp

FAR = 4102444800
# Each changes something.
WRITES = f"""
DEL @s @l; UNLINK @s; EXPIRE @s 999; PEXPIRE @s 999999; EXPIREAT @s {FAR}; PEXPIREAT @s {FAR}000; PERSIST @s
EXPIRE @s -1; COPY @s @new; COPY @s @new DB 9; MOVE @s 9; RENAME @s @new; RENAMENX @s @new; SORT @l STORE @new
RESTORE @new 0 $dump; RESTORE-ASKING @new 0 $dump
APPEND @s a; DECR @s; DECRBY @s 2; DELEX @s IFEQ 1; DELIFEQ @s 1; GETDEL @s; GETEX @s PERSIST; GETSET @s 2; INCR @s
INCRBY @s 2; INCRBYFLOAT @s 1.5; MSET @s 2 @new 2; MSETEX 2 @s 2 @new 2 EX 999; MSETNX @new 1; PSETEX @s 999999 2
INCREX @s EX 999; INCREX @s BYFLOAT 1.5; INCREX @s EXAT 1
SET @s 2; SETEX @s 999 2; SETNX @new 1; SETRANGE @s 1 a; BITFIELD @s SET u8 0 7; BITOP NOT @new @s; SETBIT @s 9 1
HDEL @h a; HEXPIRE @h 999 FIELDS 1 a; HEXPIREAT @h {FAR} FIELDS 1 a; HGETDEL @h FIELDS 1 a; HINCRBY @h a 1
HGETEX @h PERSIST FIELDS 1 a; HINCRBYFLOAT @h a 1.5; HMSET @h b 1; HPERSIST @h FIELDS 1 a; HSET @h b 1
HPEXPIRE @h 999999 FIELDS 1 a; HPEXPIREAT @h {FAR}000 FIELDS 1 a; HSETEX @h FIELDS 1 b 1; HSETNX @h b 1
BLMOVE @l @new LEFT LEFT 0; BLMOVE @l @l LEFT RIGHT 0; BLMPOP 0 1 @l LEFT; BLPOP @new @l 0; BRPOP @l 0
BRPOPLPUSH @l @new 0; LINSERT @l AFTER 1 a; LMOVE @l @new LEFT LEFT; LMPOP 1 @l LEFT; LPOP @l; LPUSH @l a
LPUSHX @l a; LREM @l 0 1; LSET @l 0 a; LTRIM @l 0 0; RPOP @l; RPOPLPUSH @l @new; RPUSH @l a; RPUSHX @l a
SADD @u c; SDIFFSTORE @new @u; SINTERSTORE @new @u; SMOVE @u @new a; SPOP @u; SREM @u a; SUNIONSTORE @new @u
BZMPOP 0 1 @z MIN; BZPOPMAX @z 0; BZPOPMIN @z 0; ZADD @z 1 c; ZDIFFSTORE @new 1 @z; ZINCRBY @z 1 a
ZINTERSTORE @new 1 @z; ZMPOP 1 @z MIN; ZPOPMAX @z; ZPOPMIN @z; ZRANGESTORE @new @z 0 0; ZREM @z a
ZREMRANGEBYLEX @z - +; ZREMRANGEBYRANK @z 0 0; ZREMRANGEBYSCORE @z 1 1; ZUNIONSTORE @new 1 @z
GEOADD @g 2 2 b; GEORADIUS @g 1 1 9 km STORE @new; GEORADIUSBYMEMBER @g a 9 km STORE @new
GEOSEARCHSTORE @new @g FROMMEMBER a BYRADIUS 9 km; PFADD @p b; PFDEBUG TODENSE @p; PFMERGE @new @p
XACK @x g 1; XACKDEL @x g IDS 1 1; XADD @x * a 1; XAUTOCLAIM @x g d 0 0; XCLAIM @x g d 0 1; XDEL @x 1
XDELEX @x IDS 1 1; XGROUP CREATE @x h 0; XGROUP CREATECONSUMER @x g d; XGROUP DELCONSUMER @x g c
XGROUP DESTROY @x g; XGROUP SETID @x g 0; XREADGROUP GROUP g c STREAMS @x >; XREADGROUP GROUP g c STREAMS @x 0
XREADGROUP GROUP g c NOACK STREAMS @x >; XSETID @x 9; XTRIM @x MAXLEN 0
JSON.SET @j $.n 5; JSON.SET @new . 1; JSON.MSET @j $.n 5 @new . 1; JSON.MERGE @j . {{"n":5}}; JSON.DEL @j $.a[0]
JSON.FORGET @j $.s; JSON.CLEAR @j $.a; JSON.TOGGLE @j $.t; JSON.NUMINCRBY @j $.n 2; JSON.NUMMULTBY @j $.n 2
JSON.NUMPOWBY @j $.n 2; JSON.STRAPPEND @j $.s "a"; JSON.ARRAPPEND @j $.a 1; JSON.ARRINSERT @j $.a 1 1
JSON.ARRPOP @j $.a 0; JSON.ARRTRIM @j $.a 1 -1
BF.RESERVE @new 0.01 10000; BF.ADD @f b; BF.MADD @f b c; BF.INSERT @f ITEMS b; BF.LOADCHUNK @f 3 ab
GOMSG PRODUCE topic k v; GOMSG PUBLISH $empty queue m
"""


def rows(text):
    return re.split("; |\n", text.strip())


def client(node):
    return Resp(node.ports["resp"], host=getattr(node, "host", "127.0.0.1"))
