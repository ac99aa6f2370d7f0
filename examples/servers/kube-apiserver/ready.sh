#!/bin/sh
exec curl -sSfk https://127.0.0.1:6443/readyz
