"""Needs Docker with the containers etcd1 to etcd3, and the pod default/web. See tests/services/python.rs."""

import socket
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import docker
import pytest
from playdead import Error
from testcontainers.compose import ComposeContainer
from testcontainers.core.container import DockerContainer
from waiting import eventually

ETCD = "etcd --data-dir /tmp/data --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://db:2379"


def etcd():
    return DockerContainer("localhost/etcd", command=ETCD, ports=[2379])


def serves(container):
    try:
        urlopen(f"http://127.0.0.1:{container.get_exposed_port(2379)}/version", timeout=1).close()
    except OSError:
        return False
    return True


@pytest.fixture(scope="module")
def db():
    with etcd() as container:
        eventually(lambda: serves(container))
        yield container


@pytest.fixture(scope="module")
def members():
    return [docker.from_env().containers.get(f"etcd{number}") for number in (1, 2, 3)]


def test_a_testcontainers_object_fails_for_its_clients(playdead, db):
    with playdead.dead_host(db):
        assert not serves(db)
    eventually(lambda: serves(db))
    address = db.get_docker_client().bridge_ip(db.get_wrapped_container().id), 2379
    with playdead.dead_process((db, 2379)), pytest.raises(ConnectionRefusedError):
        socket.create_connection(address, timeout=30)
    eventually(lambda: serves(db))


def test_every_form_of_a_container_is_a_target(playdead, db):
    sdk = db.get_wrapped_container()
    for container in db, sdk, sdk.name, sdk.short_id, ComposeContainer(ID=sdk.id):
        with playdead.dead_process("127.0.0.9:80", container=container) as fault:
            assert [active["name"] for active in playdead.status(container=sdk.name)] == [fault.name]
            playdead.probe(("127.0.0.9", 80), only=["connect"], container=container)
        assert playdead.status(container=container) == []


def test_a_pod_is_a_target(playdead):
    with playdead.dead_host(pod="default/web", require_hits=False) as fault:
        assert [active["name"] for active in playdead.status(container="web")] == [fault.name]
    assert playdead.status(pod="default/web") == []


def test_an_unusable_container_is_an_error(playdead, db):
    with pytest.raises(Error, match="the DockerContainer is not started"):
        playdead.dead_host(etcd())
    with pytest.raises(Error, match="missing"):
        playdead.dead_host(container="missing")
    with pytest.raises(Error, match="list of peers is empty"):
        playdead.dead_host([], container=db)
    for peers, target in ([db], {"container": "web"}), ([db, "127.0.0.9"], {}):
        with pytest.raises(Error, match="cannot be combined"):
            playdead.dead_host(peers, **target)


def test_a_container_may_restart_or_be_removed_before_the_teardown(playdead):
    with etcd() as db:
        fault = playdead.dead_host(db, require_hits=False)
        db.get_wrapped_container().restart(timeout=0)
        with pytest.warns(UserWarning, match="ended early: .* restarted"):
            fault.heal()
        fault = playdead.dead_host(db)
        db.get_wrapped_container().restart(timeout=0)
        with pytest.raises(AssertionError, match="ended early: .* restarted"):
            fault.heal()
        fault = playdead.dead_host(db)
        eventually(lambda: not serves(db) and fault.hits)
    playdead.heal()
    assert fault.hits


def test_a_partition_of_containers_ends_the_quorum(playdead, members):
    report = playdead.wait_for_quorum(members)
    assert set(report["quorum"]["through"]) == {member.id[:12] for member in members}
    groups = [members[0], [members[1]], [{"container": "etcd3"}]]
    with ThreadPoolExecutor() as pool, playdead.partition(groups) as fault:
        eventually(lambda: fault.hits)
        with pytest.raises(AssertionError, match="no quorum"):
            playdead.wait_for_quorum(*members, check="etcd", wait=1, timeout=0.5)
        recovery = pool.submit(playdead.wait_for_quorum, members)
    assert len(recovery.result()["quorum"]["through"]) == 3


def test_a_nodes_file_works_under_sudo(playdead, tmp_path, monkeypatch):
    nodes = tmp_path / "nodes.toml"
    names = ["etcd1", "etcd2", "etcd3"]
    nodes.write_text("".join(f'nodes.{name} = {{ container = "{name}", check = "etcd" }}\n' for name in names))
    monkeypatch.setenv("SUDO_UID", "65534")
    assert playdead.wait_for_quorum(nodes=nodes)["quorum"]["through"] == names
