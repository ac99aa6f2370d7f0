"""Reads the fields from the tables of docs/json.md, in the notation that the page explains.

A column "Field" describes an object that is named by its section's anchor, such as `status`. In a column "Fields", each
row describes its own object, which is named by the anchor and the first column, such as `replies/count`.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs/json.md"
ANY_FIELDS = "..."
LINK = r"\[[^]]+\]\(#([\w-]+)\)"
ENTRY = re.compile(rf"`([^`]+)`(?:: {LINK})?|\+ {LINK}")
TOKEN = re.compile(r"(\.\.\.|[\w-]+)((?:\[\])?\??\*?)|(\S)")


@dataclass
class Field:
    path: str
    marks: str = ""
    children: dict = field(default_factory=dict)
    # The anchors of the sections whose fields it also has.
    links: list = field(default_factory=list)

    def child(self, name):
        return self.children.setdefault(name, Field(f"{self.path}.{name}"))

    def all_children(self):
        children = {}
        for link in self.links:
            children.update(OBJECTS[link].all_children())
        return children | self.children

    def descendants(self):
        for child in self.children.values():
            yield child
            yield from child.descendants()


def add_notation(owner, notation):
    """Adds the fields of `a.b[] {c, d?}`, and returns `b`."""
    open_objects = []
    current = owner
    for name, marks, punctuation in TOKEN.findall(notation):
        if name:
            current = current.child(name)
            current.marks += marks
        elif punctuation == "{":
            open_objects.append(current)
        elif punctuation == ",":
            current = open_objects[-1]
        elif punctuation == "}":
            current = open_objects.pop()
        else:
            assert punctuation == ".", f"cannot parse {notation}"
    assert not open_objects, f"cannot parse {notation}"
    return current


def add_cell(objects, name, cell):
    assert not ENTRY.sub("", cell).strip(", "), f"cannot parse {cell}"
    owner = objects.setdefault(name, Field(name))
    for notation, link_of_field, link_of_owner in ENTRY.findall(cell):
        if link_of_owner:
            owner.links.append(link_of_owner)
            continue
        added = add_notation(owner, notation)
        if link_of_field:
            added.links.append(link_of_field)


def read_page():
    objects = {}
    anchor = None
    header = None
    for line in PAGE.read_text().splitlines():
        if line.startswith("#"):
            anchor = line.lstrip("# ").lower().replace(" ", "-")
            assert anchor not in objects, f"two sections are named {anchor}"
        if line.startswith("|---"):
            continue

        cells = [cell.strip() for cell in line.split("|")[1:-1]]
        if not line.startswith("|"):
            header = None
        elif header is None:
            header = cells
        elif header[0] == "Field":
            add_cell(objects, anchor, cells[0])
        elif header[1] == "Fields":
            for key in re.findall("`([^`]+)`", cells[0]):
                add_cell(objects, f"{anchor}/{key}", cells[1])
    return objects


OBJECTS = read_page()
