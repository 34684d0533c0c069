//go:build linux

package e2e_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// devTools are the shell functions of the tests of `paceline dev PATH`. A script that fails prints the terminal of dev.
const devTools = within + `
trap '[ $? = 0 ] || { echo "--- failed: $BASH_COMMAND"; cat log; }' EXIT
shows() { for _ in $(seq 900); do grep -qsF -- "$1" log && return; sleep 0.1; done; echo "never shown: $1"; return 1; }
dev() { rm -f log; paceline dev "$@" >log 2>&1 & dev=$!; shows 'at http://127.0.0.1:7780'; }
end() { kill -INT $dev; wait $dev; }
get() { curl -sS -m 150 -w ' %{http_code}' "localhost:7780$1" "${@:2}"; }
add() { get /carts/$1/items --json "{\"name\": \"$2\"}" "${@:3}"; }
has() { [[ $1 == $2 ]] || { printf 'got  %s\nwant %s\n' "$1" "$2"; return 1; }; }
`

// echoServer is the source of a plain program, which responds with its version, its variable COLOR and what it knows of a token.
const echoServer = `#!/usr/bin/env python3
import os, sys, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
VERSION = "v0"
class Echo(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(200)
        if self.path == "/stream":
            self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        self.wfile.write(f"{VERSION} {os.environ.get('COLOR')} {'PACELINE_ENDPOINTS' in os.environ} {sys.argv[1:]}".encode())
        if self.path == "/stream":
            time.sleep(600)
    do_POST = do_GET
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Echo).serve_forever()
`

const writeEchoServer = "mkdir web; cat > web/server.py <<'END'\n" + echoServer + "END\nchmod +x web/server.py\n"

// TestDevRunsEachStarter types the three commands of a newcomer, and then makes a mistake and undoes it.
func TestDevRunsEachStarter(t *testing.T) {
	t.Parallel()
	full(t)
	for lang, tool := range starterTools {
		t.Run(lang, func(t *testing.T) {
			tier.RequireProgram(t, tool)
			prelude := ""
			if lang == "go" { // the script has a new home, and so would build the standard library
				cache, err := exec.Command("go", "env", "GOCACHE").Output()
				must(t, err)
				prelude = "export GOTOOLCHAIN=local GOCACHE=" + string(cache)
			}

			alone(t, devTools+prelude+`
paceline new cart --lang `+lang+`
files=$(ls -A cart)
dev ./cart
has "$(curl localhost:7780/carts/anna/items --json '{"name":"tea"}')" '{"items":*"tea"?}*'
shows 'turn anna: POST /carts/anna/items → 200; set items = ["tea"]; alarm in 24h'

handler=$(ls cart/handler.* | grep -v test)
cp $handler good
echo 'def ((' >> $handler
has "$(add anna milk)" "*${handler#cart/}* 50[23]"
cp good $handler
has "$(add anna jam)" '{"items":*"tea",*"jam"?}* 200'
end
has "$(grep -c 'Development Server' log)" 0
has "$(ls -A -I bin cart)" "$files" # bin is the output of the build`)
		})
	}
}

func TestDevShowsABrokenSave(t *testing.T) {
	t.Parallel()
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
paceline new cart
dev ./cart
has "$(add anna tea)" '{"items": ?"tea"?} 200'
instance=$(paceline instance list -o name)

cp cart/handler.py good
echo 'def (' >> cart/handler.py
for _ in $(seq 8); do # more failures than eject an instance
  has "$(add anna milk)" "*$PWD/cart/handler.py*SyntaxError* 503"
done
shows 'SyntaxError'

sed 's/\[\*items, name\]/[*items, name.upper()]/' good > cart/handler.py
has "$(add anna jam)" '{"items": ?"tea", "JAM"?} 200'

echo 'servise: {}' >> cart/paceline.yaml
has "$(add anna milk)" '*paceline.yaml:*servise* 503'
has "$(paceline instance list -o name)" "$instance"
end`)
}

// TestDevFailsNoRequestDuringSaves saves as editors do, while four clients add items. Each request must take effect once.
func TestDevFailsNoRequestDuringSaves(t *testing.T) {
	t.Parallel()
	full(t)
	const script = devTools + `
client() { n=0; while [ ! -e stop ]; do n=$((n+1)); "$@" -o /dev/null; echo; sleep 0.02; done; }
save() { # the file $1 becomes $2, in the way number $3
  case $(($3 % 4)) in
  0) cat $1 > $2 ;;
  1) cp $1 $2.tmp; mv $2.tmp $2 ;;
  2) mv $2 $2~; cp $1 $2; chmod --reference $2~ $2; rm $2~ ;;
  3) cp -p $2 new; cat $1 > new; mv new $2 ;;
  esac
}
finish() { touch stop; wait $clients; has "$(sort -u codes*)" ' 200'; }
`

	for lang, mark := range map[string]string{"python": `s/"body": {/&"v": $v, /`, "php": `s/'body' => \[/&'v' => $v, /`} {
		t.Run(lang, func(t *testing.T) {
			tier.RequireProgram(t, starterTools[lang])
			alone(t, script+`
paceline new cart --lang `+lang+`
handler=$(ls cart/handler.*); cp $handler first
dev ./cart
for c in 1 2 3 4; do client add c$c x > codes$c & clients="$clients $!"; done
for v in $(seq 20); do
  sed "`+strings.ReplaceAll(mark, `"`, `\"`)+`" first > next
  save next $handler $v
  has "$(get /carts/anna/items | tr -d ' ')" "{\"v\":$v,*"
  sleep 0.2
done
finish
for c in 1 2 3 4; do has "$(get /carts/c$c/items | grep -o '"x"' | wc -l)" "$(wc -l < codes$c)"; done
end`)
		})
	}

	t.Run("plain", func(t *testing.T) {
		tier.RequireProgram(t, "python3")
		alone(t, script+writeEchoServer+`
cp web/server.py first
dev web/server.py
curl -sN -H 'Accept: text/event-stream' localhost:7780/stream > stream & stream=$!
until_ok grep v0 stream
for c in 1 2 3 4; do client get / -d body > codes$c & clients="$clients $!"; done
for v in $(seq 20); do
  sed "s/v0/v$v/" first > next
  save next web/server.py $v
  has "$(get /)" "v$v *"
  sleep 0.2
done
finish
wait $stream || true # a restart closes it
end`)
	})
}

// TestDevCutsNoResponseOff has a program respond so fast that the relay may still be sending the request.
func TestDevCutsNoResponseOff(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
cat > server.py <<'END'
#!/usr/bin/env python3
import os, socket
listener = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
while True:
    with listener.accept()[0] as client:
        request = b""
        while not request.endswith(b"body") and (part := client.recv(9999)):
            request += part
        if request:
            client.sendall(b"HTTP/1.0 200 OK\r\n\r\nhello")
END
chmod +x server.py
dev server.py
for c in 1 2 3 4; do curl -sS --fail-early -d body 'localhost:7780/[1-4000]' > /dev/null & clients="$clients $!"; done
for client in $clients; do wait $client; done
end`)
}

// TestDevRetriesAfterASave fixes a handler whose alarm and message have backed off. An alarm that has replaced a failed one stays.
func TestDevRetriesAfterASave(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
paceline new cart
cat > cart/handler.py <<'END'
from typing import Any
def handle(turn: dict[str, Any]) -> dict[str, Any]:
    if turn["method"] == "GET":
        return {"body": turn["values"].get("ran")}
    if turn["method"] == "POST":
        return turn["body"]
    return {"status": 500}  # the bug
    return {"values": {"ran": turn["time"]}}
END
dev ./cart
has "$(get /carts/anna --json '{"alarm": 0, "send": [{"to": "mail"}]}')" '* 200'
has "$(get /carts/ben --json '{"alarm": 0}')" '* 200'

state() { paceline durable get cart anna -o json; paceline durable messages cart anna -o json; }
for _ in $(seq 120); do [ $(state | grep -c '"failures": [6-9]') = 2 ] && break; sleep 1; done
next=$(state | grep nextTry | cut -d'"' -f4 | sort | head -1)
has "$(get /carts/ben --json '{"alarm": 3600}')" '* 200'

sed -i '/the bug/d' cart/handler.py
shows 'turn anna: alarm → 200'
shows 'turn mail: message from anna → 200'
for key in anna mail; do [[ $(get /carts/$key | cut -d'"' -f2) < $next ]]; done
has "$(paceline durable get cart ben -o json)" '*"alarm":*'
end
has "$(grep -c 'turn ben: alarm → 200' log)" 0`)
}

// TestDevEditLatency logs the time from a save of the Python starter to the response of the new version.
func TestDevEditLatency(t *testing.T) {
	full(t)
	tier.RequireProgram(t, "python3")
	out := alone(t, devTools+`
paceline new cart >/dev/null
cp cart/handler.py first
dev ./cart
for v in $(seq 11); do
  sleep 1.1
  began=$(date +%s%N)
  sed "s/\"body\": {/&\"v\": $v, /" first > cart/handler.py
  has "$(add anna tea)" "{\"v\": $v,* 200"
  echo $((($(date +%s%N) - began) / 1000000)) >> times
done
end
sort -n times | xargs`)
	t.Logf("milliseconds from a save to its response, sorted: %s", out)
}

// TestDevWaitsAtABreakpoint attaches a program whose request, message and alarm each stand still for 90 s.
func TestDevWaitsAtABreakpoint(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
paceline new cart
cat > cart/handler.py <<'END'
import time
from typing import Any
def handle(turn: dict[str, Any]) -> dict[str, Any]:
    if turn["method"] == "GET":
        return {"body": turn["values"]}
    if turn["key"] == "clock" and turn["kind"] == "request":
        return {"alarm": 0, "send": [{"to": "mail"}]}
    print(turn["kind"], flush=True)
    time.sleep(90)
    return {"values": {"turns": turn["values"].get("turns", 0) + 1}}
END
dev ./cart --attach 8080
has "$(add anna tea)" 'nothing listens on 127.0.0.1:8080* 503'

python3 cart/main.py > entered &
until_ok curl -f localhost:8080/healthz
add anna tea > first & request=$!
has "$(add clock tea)" '* 200'
until_ok grep request entered
touch cart/handler.py cart/paceline.yaml # a save does not disturb them

wait $request
has "$(cat first)" '* 200'
shows 'turn clock: alarm → 200; set turns = 1'
shows 'turn mail: message from clock → 200; set turns = 1'
for key in anna clock mail; do has "$(get /carts/$key)" '{"turns":*1} 200'; done
has "$(grep -o 'alarm\|message\|request' entered | sort | xargs)" 'alarm message request'

add anna milk >/dev/null & # Ctrl-C need not wait for a breakpoint
until_ok sh -c '[ $(grep -c request entered) = 2 ]'
end
has "$(grep -c level= log)" 0`)
}

// TestDevRunsOnlyItsPath changes the template through the open API, in each way that would choose code under another driver.
func TestDevRunsOnlyItsPath(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+writeEchoServer+`
export PACELINE_ENDPOINTS=127.0.0.1:7700
COLOR=green dev web
has "$(get /)" 'v0 green False ?? 200'

# The instance is replaced, but its variables do not reach the program.
paceline template update web --env COLOR=red
paceline group update web --version 2 --wait
shows 'has stopped the instance'
has "$(get /)" 'v0 green False ?? 200'

paceline template update web --command /usr/bin/touch --arg "$PWD/chosen" --driver dev
paceline group update web --version 3
until_ok sh -c 'paceline instance list | grep "a template cannot name another"'
has "$(paceline deploy upload web --dry-run 2>&1)" '*does not allow uploaded programs*'

# A save brings the program back.
touch web/server.py
until_ok curl -f -m 1 localhost:7780
[ ! -e chosen ]

grep -qs python /proc/[0-9]*/comm
kill -KILL $dev
until_ok sh -c '! grep -qs python /proc/[0-9]*/comm'`)
}

func TestAgentsRunNothingFromSource(t *testing.T) {
	t.Parallel()
	full(t)
	alone(t, devTools+`
paceline agent --data-dir data --bootstrap-expect 1 --open-api --trust-deployers --allow-unconfined >log 2>&1 &
until_ok paceline health --ready
paceline template create web --driver dev
paceline group create web --template web --min 1 --max 1
until_ok sh -c 'paceline group status web | grep "dev driver\|driver dev"'
has "$(paceline instance list -o name)" ''`)
}

// TestDevKeepsKeysOfTheStorageProtocol runs a program that calls its storage, also after a restart of dev and another program.
// That one deletes the first program's group, so dev must adopt the kept keys.
func TestDevKeepsKeysOfTheStorageProtocol(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	auction, err := filepath.Abs("../examples/auction/auction.py")
	must(t, err)

	alone(t, devTools+writeEchoServer+`
mkdir lots; cp '`+auction+`' lots
cat > lots/paceline.yaml <<'END'
{kind: template, name: lots, artifact: ., environment: {DURATION: "600"}}
---
{kind: group, name: lots, template: lots, minSize: 3, maxSize: 9, service: {hosts: [lots.example.com], routeByShard: {key: "path:2", durable: true}}}
END
dev lots --data-dir data
has "$(get /lots/vase -d 10)" '* 200'
touch lots/auction.py
has "$(get /lots/vase -d 20)" '*10, 20* 200'
end

dev web --data-dir data
has "$(get /)" 'v0 * 200'
has "$(paceline group get lots >/dev/null 2>&1 || echo $?)" 4
end

dev lots --data-dir data
has "$(get /lots/vase)" '*10,*20* 200'
end`)
}
