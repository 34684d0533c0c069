#!/bin/sh
# An instance that keeps creating temporary files, and prints a numbered line for each round.
round=0
while :; do
	round=$((round + 1))
	mktemp /tmp/writer.XXXXXX >/dev/null && mktemp /var/tmp/writer.XXXXXX >/dev/null && echo "pid $$ round $round"
	sleep 1
done
