#!/usr/bin/env python3
"""Variants of examples/agent/agent.py, each on one side of a rule of `drill --etcd`. Usage: variants.py CLASS"""

import itertools
import os
import sys
import threading
import time
from contextlib import closing, suppress
from http.client import HTTPConnection

import agent
from agent import Agent, Etcd, EtcdError


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def wait_forever():
    threading.Event().wait()


def watch_until_error(key):
    etcd = Etcd(None)
    try:
        while True:
            for _ in etcd.stream("watch", {"create_request": {"key": agent.encode(key)}}):
                pass
    except EtcdError:
        print("a worker has ended")


class Poller(Agent):
    """Reads the key again and again, and holds no lock."""

    pause = 0.5
    timeout = 1

    def hold_lock(self):
        wait_forever()

    def watch_config(self):
        self.etcd = Etcd(None)
        self.etcd.timeout = self.timeout
        self.first_error = None
        while True:
            try:
                self.poll()
                time.sleep(self.pause)
            except EtcdError as error:
                self.first_error = self.first_error or time.monotonic()
                self.handle(error)

    def poll(self):
        self.read_config(self.etcd)

    def handle(self, error):
        self.etcd.change_member(error)


class KeepsConnection(Poller):
    """Has no watch, but stays connected as if it had one."""

    connection = None

    def poll(self):
        try:
            self.connection = self.connection or self.etcd.connect()
            self.connection.request("GET", "/version")
            self.connection.getresponse().read()
        except OSError as error:
            raise EtcdError(error) from error
        super().poll()

    def handle(self, error):
        self.connection = None
        super().handle(error)


class PinsQuietWatch(Poller):
    """Also has a watch without events at $PINNED, and never opens it again."""

    # drill tells a failover from answers out of a cache only if the wait is well above a request on a busy machine.
    timeout = 3

    def hold_lock(self):
        etcd = Etcd("no-timeout")
        etcd.members = [os.environ["PINNED"]]
        with suppress(EtcdError):
            list(etcd.stream("watch", {"create_request": {"key": agent.encode("quiet")}}))
        wait_forever()


class WatchesLoopback(Agent):
    def follow_events(self, etcd, after):
        etcd.members = ["127.0.0.1:2379"]
        super().follow_events(etcd, after)


class ReturnsWithoutTimeout(Poller):
    def poll(self):
        if self.first_error and time.monotonic() > self.first_error + 16:
            self.first_error = None
            self.try_failed_member()
        super().poll()

    def try_failed_member(self):
        etcd = Etcd("no-timeout")
        etcd.members = self.etcd.members[-1:]
        self.read_config(etcd)


class ReturnsInBackground(ReturnsWithoutTimeout):
    def try_failed_member(self):
        in_background(super().try_failed_member)


class SlowsDown(Poller):
    def handle(self, error):
        self.pause = 5
        super().handle(error)


class RoundRobin3s(Poller):
    pause = 0.1
    timeout = 3

    def poll(self):
        super().poll()
        self.etcd.members.append(self.etcd.members.pop(0))


class RoundRobin5s(RoundRobin3s):
    timeout = 5


class MovesLate(Poller):
    timeout = 16


class NeverReturns(Poller):
    def handle(self, error):
        self.etcd.members = self.etcd.members[1:] or self.etcd.members
        time.sleep(self.pause)


class LeaksInLongOutages(Poller):
    """Has a pool of three slots, and loses one in each outage of more than 3 s."""

    slots = 3
    last_reply = float("inf")

    def poll(self):
        super().poll()
        if time.monotonic() > self.last_reply + 3:
            self.slots -= 1
        self.last_reply = time.monotonic()
        if not self.slots:
            print("waiting for a free slot")
            wait_forever()


class LeaksWhileMemberIsDown(Poller):
    """Monitors every member. Has a pool of four slots, and loses one whenever a member is down for more than 5 s."""

    slots = 4

    def hold_lock(self):
        for member in Etcd(None).members:
            in_background(self.monitor, member)
        wait_forever()

    def monitor(self, member):
        last_reply = time.monotonic()
        while self.slots > 0:
            with suppress(OSError), closing(HTTPConnection(member, timeout=1)) as connection:
                connection.request("GET", "/version")
                connection.getresponse().read()
                if time.monotonic() > last_reply + 5:
                    self.slots -= 1
                last_reply = time.monotonic()
            time.sleep(0.5)
        print("no free slot", flush=True)
        os._exit(1)


class Deadlocks(Poller):
    def handle(self, error):
        print("waiting for the mutex")
        wait_forever()


class LosesWorker(Agent):
    def watch_config(self):
        in_background(watch_until_error, "quiet")
        in_background(super().watch_config)
        super().watch_config()


class ReplacesQuietWatch(Agent):
    """Has a second watch, on a key that no request writes. Both stay open while they are silent."""

    replaces_cancelled_watch = True

    def watch_config(self):
        self.defect = "no-timeout"
        in_background(self.watch_quiet_key)
        super().watch_config()

    def watch_quiet_key(self):
        etcd = Etcd("no-timeout")
        request = {"key": agent.encode("quiet"), "start_revision": 1}
        while True:
            try:
                for reply in etcd.stream("watch", {"create_request": request}):
                    if reply.get("canceled") and self.replaces_cancelled_watch:
                        request["start_revision"] = reply["compact_revision"]
                        break
            except EtcdError as error:
                etcd.change_member(error)


class KeepsCancelledWatch(ReplacesQuietWatch):
    replaces_cancelled_watch = False


class Elects(Agent):
    """Watches only its lock, and only once it has it."""

    def watch_config(self):
        etcd = Etcd("no-timeout")
        while True:
            time.sleep(0.1)
            if self.claim():
                with suppress(EtcdError):
                    list(etcd.stream("watch", {"create_request": {"key": agent.encode("lock")}}))


class SpinsAndLeaks(Poller):
    """Numbers its errors, and exits once etcd is back."""

    leaked = ()

    def handle(self, error):
        self.leaked += (b"x" * 10_000_000,)
        print("attempt", len(self.leaked))
        end = time.monotonic() + 0.5
        while time.monotonic() < end:
            pass

    def poll(self):
        super().poll()
        if self.leaked:
            print("giving up")
            os._exit(2)


class RegistersOnce(Agent):
    acquisitions = itertools.count()

    def acquire(self, etcd, lease):
        return next(self.acquisitions) == 0 and super().acquire(etcd, lease)


class PatientConnection(HTTPConnection):
    def request(self, method, path, *arguments):
        super().request(method, path, *arguments)
        if "keepalive" in path:
            self.sock.settimeout(9)


class WaitsForRenewal(Agent):
    def hold_lock(self):
        self.defect = "trusts-expired-lock"
        agent.RENEW_INTERVAL = 4
        agent.HTTPConnection = PatientConnection
        super().hold_lock()


class Floods(Poller):
    def handle(self, error):
        time.sleep(0.003)


class CrashesLate(Poller):
    """Panics 8 s after its last error."""

    last_error = float("inf")

    def handle(self, error):
        self.last_error = time.monotonic()
        super().handle(error)

    def poll(self):
        if time.monotonic() > self.last_error + 8:
            print("panic: send on closed channel", "goroutine 7 [running]:", "main.poll()", "\tmain.go:42", sep="\n")
            os._exit(2)
        super().poll()


agent.Agent = globals()[sys.argv.pop(1)]
agent.main()
