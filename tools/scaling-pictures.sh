#!/bin/sh
# Draws one picture for each type of policy, on made-up load.
# Usage: tools/scaling-pictures.sh PACELINE DIRECTORY
set -eu
paceline=$1 out=$2
load=$(mktemp)
trap 'rm -f "$load"' EXIT
mkdir -p "$out"

# draw NAME HOURS FORMULA TITLE FLAGS...: the formula gives the requests a second at the hour h
# of a day; the policies come from standard input.
draw() {
	name=$1 hours=$2 formula=$3 title=$4
	shift 4
	awk "function ramp(from, to) { return h < from ? 0 : h > to ? 1 : (h - from) / (to - from) }
	BEGIN {
		print \"t_seconds,requests\"
		for (t = 0; t < $hours * 3600; t += 10) {
			h = t / 3600 % 24
			printf \"%d,%.0f\\n\", t, ($formula) * (1 + sin(t / 47) / 100 + sin(t / 173) / 70)
		}
	}" >"$load"
	"$paceline" backtest -f "$load" --policies - --capacity 100 --svg "$out/scaling-$name.svg" --title "$title" "$@"
}

target='{kind: policy, group: web, name: load, type: target, metric: requests, target: 100}'
hill='170 + 750 * ramp(8.25, 8.55) - 720 * ramp(9.2, 9.7)'

draw step 10.5 "$hill" 'Step: two instances more above 80 requests/s each, one fewer below 50' --warmup 8h <<END
{kind: policy, group: web, name: busy, metric: requests, operator: greater, threshold: 80, direction: up, adjustment: 2}
---
{kind: policy, group: web, name: idle, metric: requests, operator: less, threshold: 50, direction: down, adjustment: 1}
END

draw target 10.5 "$hill" 'Target: grows with the load, and shrinks after the window' --warmup 8h <<END
$target
END

draw schedule 10.75 '170 + 650 * ramp(9, 9.07) - 620 * ramp(9.3, 9.9)' \
	'Schedule: at least 10 instances from 08:45, for a sale at 09:00' --warmup 8h15m --with sale=on <<END
$target
---
{kind: policy, group: web, name: sale, type: schedule, mode: shadow, schedule: {cron: "45 8 * * *", duration: 90m, floor: 10}}
END

draw predictive 201.75 '250 + 650 * ramp(9, 9.05) - 650 * ramp(17, 19)' \
	'Predictive: launches before the daily rush, as instances take 5 minutes to start' --warmup 200h30m --startup 5m --with ahead=on <<END
$target
---
{kind: policy, group: web, name: ahead, type: predictive, mode: shadow, metric: requests, target: 100}
END
