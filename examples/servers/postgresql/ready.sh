#!/bin/sh
exec pg_isready -h 127.0.0.1
