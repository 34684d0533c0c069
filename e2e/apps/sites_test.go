//go:build linux

package apps_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// sitePrelude defines fetch NODE PATH [CURL OPTIONS], which asks a node for a path of the site as the user anna.
const sitePrelude = `fetch() { curl -sS --noproxy '*' --max-time 60 -H 'Host: shop.test' -u anna:s3cret "${@:3}" "http://${NODES[$1]}/shop$2"; }
status() { fetch "$@" -o /dev/null -w '%{http_code}'; }
`

// TestSiteSettings uses the settings of a site with curl and a WebSocket client, through three nodes.
func TestSiteSettings(t *testing.T) {
	skipUnlessSelected(t, "sites")
	c := startCluster(interruptible(t), t)
	program, err := os.ReadFile("testdata/site.js")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(c.dir, "site.js"), program, 0o755))

	prelude := "NODES=(" + strings.Join(c.addresses((*node).traffic), " ") + ")\n" + sitePrelude
	expect := func(script string, texts ...string) {
		t.Helper()
		c.eventually(script, func() error {
			out, err := c.shell(prelude + script)
			if err != nil {
				return err
			}
			return lacks(out, texts...)
		})
	}

	c.paceline(`secret set users <<<anna:s3cret`)
	c.paceline(`deploy web site.js --check tcp --env VERSION=v1 --min 2 --max 4 --host shop.test --host www.shop.test --canonical-host shop.test \
		--path-prefix /shop --strip-path-prefix --response-header 'X-Frame-Options: DENY' --hide-header x-powered-by --compress \
		--allow-from 127.0.0.0/24 --basic-auth users --asset-path /shop/assets`)

	for _, protocol := range []string{"--http1.1", "--http2-prior-knowledge"} {
		expect(`fetch 0 '/cart?item=1' `+protocol, "/cart?item=1|/shop|anna|")
		expect(`fetch 1 / -i `+protocol+` | tr A-Z a-z | grep -c -e '^x-frame-options: deny' -e ^x-powered-by`, "1\n")
		expect(`status 1 / -u anna:wrong `+protocol, "401")
		expect(`status 2 /elsewhere --interface 127.0.1.1 -H 'X-Forwarded-For: 127.0.0.1' `+protocol, "403")
		expect(`curl -si --noproxy '*' -H 'Host: www.shop.test' http://$NODES/shop/x `+protocol, "308", "http://shop.test/shop/x")
		expect(`fetch 0 /text -H 'Accept-Encoding: gzip' `+protocol+` | gunzip | wc -c`, "120000")
		expect(`fetch 2 /text --compressed -i `+protocol+` | sort | uniq -c`, "ncoding: zstd", "10000 compress me")
	}
	expect(`node -e '
		const ws = new (require("/usr/share/nodejs/ws"))("ws://" + process.argv[1] + "/shop/chat", {auth: "anna:s3cret", headers: {host: "shop.test"}})
		ws.on("message", m => { console.log(String(m)); ws.close() })' $NODES`, "hello anna at /chat")

	expect(`paceline logs web --access`, "n1 127.0.0.1 anna GET shop.test/shop/cart 200", "n2 127.0.0.1 - GET shop.test/shop/ 401", "shop.test/shop/chat 101")
	expect(`paceline logs web --access --status 403 --tail 1 -o jsonl`, `"node":"n3","client":"127.0.1.1"`, "does not admit the address")

	// A later deploy keeps the rules, and each version's page finds its script on any node.
	c.paceline(`deploy web site.js --env VERSION=v2 --canary 50% --canary-time 1h --detach`)
	expect(`for k in $(seq 10); do fetch 0 /page; done`, "v1", "v2")
	expect(`for node in 0 1 2; do status $node /assets/v1.js; status $node /assets/v2.js; done`, strings.Repeat("200", 6))
	out, err := c.shell(prelude + `for k in $(seq 20); do status $((k % 3)) "$(fetch 0 /page)"; done`)
	must(t, err)
	if out != strings.Repeat("200", 20) {
		t.Errorf("the scripts of 20 pages got %s", out)
	}

	c.paceline(`secret set users <<<anna:changed`)
	expect(`for node in 0 1 2; do status $node /; status $node / -u anna:changed; done`, strings.Repeat("401200", 3))
}
