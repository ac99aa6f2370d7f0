#!/usr/bin/env bash
# The tests of clients/python that need Docker, Testcontainers, pytest-xdist or Redis.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# The user may run only `playdead session` with sudo.
test_scoped_fault_tests_and_healthy_tests_share_one_redis_under_xdist() {
  ip link set lo up
  cp -r "$REPOSITORY/clients/python/tests/shared_redis" "$REPOSITORY/target/tools/python-libraries" .
  cp -r "$REPOSITORY/clients/python/playdead" python-libraries
  chmod -R a+rX .
  export PYTHONPATH=$PWD/python-libraries PYTEST_PLUGINS=playdead.pytest_plugin REDIS_PORT=6390 TMPDIR=$PWD
  daemon redis.log redis-server --port $REDIS_PORT --bind 127.0.0.1 --save ''
  eventually redis-cli -p $REDIS_PORT ping
  pytest='as_tester /usr/bin/python3 -m pytest -n4 shared_redis'

  ends 0 $pytest
  says ' 40 passed'
  has_no_rules

  ends 1 $pytest -o playdead_scope=namespace
  says 'FAILED shared_redis/test_shared_redis.py::test_healthy'
  has_no_rules
}

test_a_redis_pool_meets_a_fault_only_if_the_test_uses_it() {
  ip link set lo up
  export PYTHONPATH=$REPOSITORY/clients/python PYTEST_PLUGINS=playdead.pytest_plugin REDIS_PORT=6390 TMPDIR=$PWD
  cp "$REPOSITORY/clients/python/tests/redis_pool/test_redis_pool.py" .
  daemon redis.log redis-server --port $REDIS_PORT --bind 127.0.0.1 --save ''
  eventually redis-cli -p $REDIS_PORT ping

  ends 0 /usr/bin/python3 -B -m pytest -p pytester test_redis_pool.py
  has_no_rules
}

# run_parallel_example PYTHON_TESTS SERVER_COMMAND
run_parallel_example() {
  ip link set lo up
  cp -r "$REPOSITORY/target/tools/python-libraries" .
  cp -r "$REPOSITORY/clients/python/playdead" python-libraries
  echo "$1" >test_faults.py
  chmod -R a+rX .
  export PYTHONPATH=$PWD/python-libraries PYTEST_PLUGINS=playdead.pytest_plugin TMPDIR=$PWD
  eval "as_tester /usr/bin/$2"
  eventually curl -s --noproxy '*' 127.0.0.1:8000
  ends 0 as_tester /usr/bin/python3 -m pytest -n4 test_faults.py
  says ' 8 passed'
  has_no_rules
}
