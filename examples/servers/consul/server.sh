#!/bin/sh
exec consul agent -server -bootstrap -node server -bind "$PLAYDEAD_SERVER" -data-dir "$PLAYDEAD_WORK" \
  -disable-host-node-id -hcl 'disable_update_check = true'
