#!/bin/sh
exec redis-server --protected-mode no --dir "$PLAYDEAD_WORK"
