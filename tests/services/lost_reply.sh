#!/usr/bin/env bash
# The recipe for a request that arrives while its reply is lost.

source "$TESTS/kit/src/cluster.sh"

# redis/redis-py#261. Without `--direction from`, the first request is lost too, and the retry is harmless.
test_a_lost_reply_makes_redis_py_increment_twice() {
  hosts 3
  spawn 1 redis redis-server --protected-mode no --save ''
  eventually redis-cli -h 10.0.0.1 ping
  cat >incr.py <<'END'
import redis, subprocess, sys, time
server = redis.Redis("10.0.0.1", socket_timeout=2, retry_on_timeout=True)
server.ping()
while b"dead-host" not in subprocess.check_output(["nft", "list", "tables"]):
    time.sleep(0.2)
print("incr returned", server.incr(sys.argv[1]))
END
  incr() {
    ip netns exec "n$1" playdead dead-host 10.0.0.1:6379 --direction "$2" --connections open --after 5s --require-hits \
      --privileged -- /usr/bin/python3 incr.py "$2"
  }
  incr 2 both >both.log 2>&1 &
  ends 0 incr 3 from
  says "incr returned 2"
  wait $!
  ends 0 cat both.log
  says "incr returned 1"
  [ "$(redis-cli -h 10.0.0.1 mget from both | xargs)" = "2 1" ]
}
