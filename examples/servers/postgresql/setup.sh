#!/bin/sh
exec psql -h server -U postgres -c 'CREATE TABLE jobs (copy text, done_at timestamptz)'
