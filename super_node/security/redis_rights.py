"""The categories and commands that Redis 7.0, Redis 8.8 or Valkey 9.1 have and a super node has not.

A users file may name them, which gives and takes nothing. Any other unknown name is refused: `-flushal` must
not leave a user with FLUSHALL. `ACL CAT` and `COMMAND LIST` of a newer server tell what to add.
"""

_NAMES = """
@array @bitmap @blocking @geo @hash @hyperloglog @list @set @sortedset @stream acl|save arcount ardel
ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring arscan
arseek arset bgrewriteaof bgsave bitcount bitfield bitfield_ro bitop bitpos blmove blmpop blpop brpop
brpoplpush bzmpop bzpopmax bzpopmin client|capa client|getredir client|import-source client|kill
client|no-evict client|no-touch client|pause client|reply client|trackinginfo client|unblock client|unpause
clusterscan cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|cancelslotmigrations
cluster|count-failure-reports cluster|countkeysinslot cluster|delslots cluster|delslotsrange cluster|failover
cluster|flushslot cluster|flushslots cluster|forget cluster|getkeysinslot cluster|getslotmigrations
cluster|links cluster|meet cluster|migrateslots cluster|migration cluster|myshardid cluster|replicas
cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|slaves
cluster|slot-stats cluster|syncslots commandlog commandlog|get commandlog|help commandlog|len commandlog|reset
command|getkeys command|getkeysandflags config|resetstat config|rewrite config|set debug delifeq digest dump
eval_ro evalsha_ro failover fcall fcall_ro function function|delete function|dump function|flush function|help
function|kill function|list function|load function|restore function|stats geoadd geodist geohash geopos
georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch geosearchstore getbit hdel hexists
hexpire hexpireat hexpiretime hget hgetall hgetdel hgetex hincrby hincrbyfloat hkeys hlen hmget hmset hotkeys
hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop hpersist hpexpire hpexpireat hpexpiretime
hpttl hrandfield hscan hset hsetex hsetnx hstrlen httl hvals incrbyfloat increx lastsave latency|doctor
latency|graph latency|histogram lcs lindex linsert llen lmove lmpop lolwut lpop lpos lpush lpushx lrange lrem
lset ltrim memory memory|doctor memory|help memory|malloc-stats memory|purge memory|stats memory|usage migrate
module module|help module|list module|load module|loadex module|unload monitor move msetex object
object|encoding object|freq object|help object|idletime object|refcount pfadd pfcount pfdebug pfmerge
pfselftest psync randomkey replconf replicaof restore restore-asking role rpop rpoplpush rpush rpushx sadd
save scard script|debug script|kill script|show sdiff sdiffstore setbit setrange shutdown sinter sintercard
sinterstore sismember slaveof smembers smismember smove sort sort_ro spop srandmember srem sscan substr sunion
sunionstore swapdb sync trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem
vsetattr vsim wait waitaof xack xackdel xadd xautoclaim xcfgset xclaim xdel xdelex xgroup xgroup|create
xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|help xgroup|setid xidmprecord xinfo
xinfo|consumers xinfo|groups xinfo|help xinfo|stream xlen xnack xpending xrange xread xreadgroup xrevrange
xsetid xtrim zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard zinterstore zlexcount zmpop zmscore
zpopmax zpopmin zrandmember zrange zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex
zremrangebyrank zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion
zunionstore
"""
ONLY_IN_REDIS = frozenset(_NAMES.split())
