import errno
from datetime import timedelta
from ipaddress import ip_address, ip_network

import pytest
from conftest import PEER
from playdead import Error, Session


@pytest.mark.parametrize(
    "with_",
    [
        "10.99.0.1, 10.1.0.0/16",
        ["10.99.0.1", ip_network("10.1.0.0/16")],
        ["10.99.0.1", "10.1.0.9/255.255.0.0"],
    ],
)
def test_playdead_parses_peers_and_filters(playdead, link, with_):
    url = f"postgres://app:s3cret,@@{PEER}/app"
    with playdead.dead_process(url, with_=with_, proto="TCP", netns=link.client, require_hits=False):
        [active] = playdead.status(link.client)
        with pytest.raises(ConnectionRefusedError):
            link.connect(5432)
    assert sorted(active["with"]) == ["10.1.0.0/16", "10.99.0.1/32"]
    assert "s3cret" not in str(active)


@pytest.mark.parametrize("options", [{"with_": []}, {"with_": iter(())}, {"with_": ""}, {"for_": ""}])
def test_an_empty_option_does_not_widen_a_fault(playdead, link, options):
    with pytest.raises(Error, match="empty|invalid duration"):
        playdead.dead_host(PEER, netns=link.client, **options)
    assert playdead.status(link.client) == []


@pytest.mark.parametrize("except_", [f"{PEER}:81, 10.1.0.0/16", [f"{PEER}:81", ip_network("10.1.0.0/16")]])
def test_an_excepted_port_is_not_affected(playdead, link, except_):
    with playdead.dead_host("0.0.0.0/0:81-82", except_=except_, netns=link.client, require_hits=False) as fault:
        [active] = playdead.status(link.client)
        with pytest.raises(ConnectionRefusedError):
            link.connect(81)
        assert not fault.hits
    assert sorted(entry["peer"] for entry in active["except"]) == ["10.1.0.0/16", f"{PEER}:81"]


def test_an_expectation_without_peers_does_not_pass(playdead, link):
    with pytest.raises(Error, match="expect needs peers"):
        playdead.probe(expect="dead-host", netns=link.client)


@pytest.mark.parametrize(
    "duration, reason",
    [
        ("30", "unit is missing"),
        (0, "too short"),
        (-0.5, "negative"),
        (True, "expected seconds"),
        (float("nan"), "number of seconds"),
        (float("inf"), "number of seconds"),
        ([5], "expected seconds"),
        (timedelta(microseconds=500), '"500us" is too short'),
        (timedelta(seconds=-1), "negative"),
        (timedelta(days=400), "maximum is one year"),
        (timedelta.max, "maximum is one year"),
    ],
)
def test_an_invalid_duration_is_reported_with_its_reason(playdead, link, duration, reason):
    with pytest.raises(Error, match=reason):
        playdead.dead_host(PEER, netns=link.client, for_=duration)


def test_a_request_that_the_session_cannot_read_raises(playdead, link):
    with pytest.raises(Error, match="limit of 16 MiB"):
        playdead.dead_host("x" * (16 << 20))
    assert playdead.status(link.client) == []


@pytest.mark.parametrize(
    "peers, expected",
    [
        (ip_address(PEER), [PEER]),
        (ip_address("fd00::2"), ["fd00::2"]),
        (ip_network("10.1.0.0/16"), ["10.1.0.0/16"]),
        ((PEER, 80), [f"{PEER}:80"]),
        ((ip_address(PEER), "80-81"), [f"{PEER}:80-81"]),
        (("fd00::2", 80), ["[fd00::2]:80"]),
        (("[fd00::2]", "80"), ["[fd00::2]:80"]),
        (("fd00::2", 80, 0, 0), ["[fd00::2]:80"]),
        ((ip_network("fd01::/64"), 53), ["[fd01::/64]:53"]),
        ((PEER, "10.99.0.3"), [PEER, "10.99.0.3"]),
        ([(PEER, 80), ip_address("10.99.0.3"), "10.99.0.4"], [f"{PEER}:80", "10.99.0.3", "10.99.0.4"]),
        ({PEER: "db"}.keys(), [PEER]),
    ],
)
def test_peers_and_exceptions_may_be_python_values(playdead, link, peers, expected):
    options = {"netns": link.client, "require_hits": False}
    with playdead.dead_host(peers, **options):
        [active] = playdead.status(link.client)
    assert sorted(entry["peer"] for entry in active["peers"]) == expected
    with playdead.dead_host("10.2.0.9", "fd02::9", except_=peers, **options):
        [active] = playdead.status(link.client)
    assert sorted(entry["peer"] for entry in active["except"]) == expected


@pytest.mark.parametrize("with_", [ip_address("10.99.0.1"), ip_network("10.0.0.0/8")])
def test_a_filter_may_be_one_address_or_network(playdead, link, with_):
    with playdead.dead_process((PEER, 80), with_=with_, netns=link.client):
        assert playdead.status(link.client)[0]["with"] == [str(ip_network(with_))]
        playdead.probe([(ip_address(PEER), 80)], expect="dead-process", only=["connect"], timeout=30, netns=link.client)


@pytest.mark.parametrize(
    "peers, options, reason",
    [
        ([], {}, "list of peers is empty"),
        (None, {}, "got NoneType"),
        ([PEER, 80], {}, "got int"),
        ((PEER, 0), {}, "invalid port"),
        (PEER, {"with_": ("10.99.0.1", 22)}, "without a port"),
        (PEER, {"with_": [22]}, "got int"),
        (PEER, {"container": 5}, "container must be a name"),
        (PEER, {"up": 1}, "needs both up and down"),
        (PEER, {"cycles": 3}, "needs both up and down"),
    ],
)
def test_an_invalid_value_injects_nothing(playdead, link, peers, options, reason):
    with pytest.raises(Error, match=reason):
        playdead.dead_host(peers, netns=link.client, **options)
    assert playdead.status(link.client) == []


def test_a_number_is_a_duration_in_seconds(playdead, link):
    with playdead.slow(PEER, delay=0.25, delay_jitter=0.001, for_=100, netns=link.client, require_hits=False) as fault:
        [active] = playdead.status(link.client)
        assert (active["detail"], active["lease_ms"]) == ("delay=250ms,delay-jitter=1ms", 100_000)
        fault.renew(1000.5)
        assert 100_000 < playdead.status(link.client)[0]["left_ms"] <= 1_000_500
    with playdead.partition([[link.client], [link.peer]], for_=100, require_hits=False):
        assert playdead.status(link.client)[0]["lease_ms"] == 100_000


def test_a_missing_binary_is_an_error_and_a_missing_file(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(FileNotFoundError, match="^cannot start .*: playdead is not on PATH; .*install it") as raised:
        Session()
    assert isinstance(raised.value, Error)
    assert (raised.value.errno, raised.value.filename) == (errno.ENOENT, "playdead")
    with pytest.raises(Error, match=f"{tmp_path}/ssh does not exist"):
        Session([tmp_path / "ssh", "client1"])
