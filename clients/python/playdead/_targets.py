"""Targets: the network namespaces that get the rules. Container objects are recognized without their libraries."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol, TypedDict, Union

from ._errors import Error
from ._values import has_port

__tracebackhide__ = True


class _TestcontainersContainer(Protocol):
    def get_wrapped_container(self) -> object: ...


class _ComposeContainer(Protocol):
    @property
    def ID(self) -> str | None: ...


class _SdkContainer(Protocol):
    @property
    def id(self) -> str | None: ...

    @property
    def attrs(self) -> object: ...


ContainerObject = Union[_TestcontainersContainer, _ComposeContainer, _SdkContainer]
"""A container of Testcontainers, including its Compose module, or of the Docker SDK."""


class Target(TypedDict, total=False):
    """The network namespace for the rules. Set at most one field. Default: the namespace of the session."""

    netns: str | None
    """Name of a network namespace."""
    container: str | ContainerObject
    """Name or ID of a Docker or Podman container, or a container object."""
    pod: str
    """Kubernetes pod on this host, as "NAMESPACE/NAME"."""
    pid: int
    """A process in the network namespace."""


Member = Union[str, ContainerObject, Target]
"""The name of a network namespace, a container object, or a target such as `{"container": "etcd1"}`."""


def is_container(value: object) -> bool:
    shapes = ("get_wrapped_container",), ("ID", "Service"), ("id", "attrs")
    return any(all(hasattr(value, name) for name in shape) for shape in shapes)


def container_id(container: Any) -> str:
    if isinstance(container, str):
        return container
    kind = type(container).__name__
    if not is_container(container):
        raise Error(f"container must be a name, an ID, or a container of Testcontainers or the Docker SDK; got {kind}")
    if hasattr(container, "get_wrapped_container"):
        try:
            container = container.get_wrapped_container()
        except Exception as error:  # The type depends on the version of Testcontainers.
            raise Error(f"the {kind} is not started") from error
    found: str | None = getattr(container, "id", None) or getattr(container, "ID", None)
    if not found:
        raise Error(f"the {kind} is not started")
    # Reports repeat the ID, so it is shortened as in `docker ps`.
    return found[:12]


def target_of(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the fields that select a target, as the session expects them."""
    target = {name: fields[name] for name in Target.__annotations__ if fields.get(name) is not None}
    if "container" in target:
        target["container"] = container_id(target["container"])
    return target


def member_target(member: object) -> dict[str, Any]:
    if isinstance(member, str):
        return {"netns": member}
    if is_container(member):
        return {"container": container_id(member)}
    if isinstance(member, Mapping) and len(member) == len(target_of(member)) == 1:
        return target_of(member)
    raise Error(
        'a member must be a namespace name, a container object, or a dict such as {"container": "db"} with one of '
        f"netns, container, pod and pid; got {member!r}"
    )


def split_container(peers: list[Any], target: dict[str, Any]) -> tuple[list[Any], dict[str, Any]]:
    """Returns the peers and the target. A container object among the peers, with or without a port, is the target."""
    hosts = [peer[0] if has_port(peer) else peer for peer in peers]
    if not any(map(is_container, hosts)):
        return peers, target
    if target or any(host is not hosts[0] for host in hosts):
        raise Error(
            "a container object is the target of its fault, so it cannot be combined with other peers or another "
            "target; inject one fault for each container, or use its address as the peer"
        )
    ports = [f":{peer[1]}" for peer in peers] if all(map(has_port, peers)) else []
    return ports, {"container": container_id(hosts[0])}
