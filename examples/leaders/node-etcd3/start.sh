#!/bin/sh
exec node service.js
