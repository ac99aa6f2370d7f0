"""A session whose faults are pending when they are healed with `later`. It appends each request to the file `events`.

Usage: scripted_session.py FINAL_VERDICT
"""

import json
import sys

final_verdict = sys.argv[1]
pending_keys = set()


def outcome(verdict):
    is_tested = verdict == "tested"
    problems = [] if is_tested else ["db matched no packets"]
    return {"verdict": verdict, "fails": not is_tested, "packets": [0, int(is_tested)], "problems": problems}


def reply(request):
    if request["do"] == "capabilities":
        return {"version": "0.8.0"}

    flags = [f"{name}={request[name]}" for name in ("heal", "later", "require-hits") if name in request]
    with open("events", "a") as events:
        print(request["do"], *flags, file=events)

    if request["do"] != "outcome":
        return {"name": "db", "notes": []}
    if not request.get("later"):
        return outcome("tested")
    if request["key"] in pending_keys:
        return outcome(final_verdict)
    pending_keys.add(request["key"])
    return {**outcome("untested"), "pending": True}


for line in sys.stdin:
    request = json.loads(line)
    print(json.dumps({"id": request["id"], "ok": reply(request)}), flush=True)
