//go:build linux

package apps_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

const (
	firstMonthPage = "../../docs/first-month.md"
	// annasPassword is what sudo asks of the user of staging's server.
	annasPassword = "correct horse"
)

// manualPage is a page of the manual whose code blocks a test takes one after the other.
type manualPage struct {
	text string
	// blocks are those that have not been taken, by their headings.
	blocks map[string][]string
}

func readManualPage(t *testing.T, file string) *manualPage {
	text, err := os.ReadFile(file)
	must(t, err)

	p := &manualPage{text: string(text), blocks: map[string][]string{}}
	for section := range strings.SplitSeq(p.text, "\n## ") {
		heading, _, _ := strings.Cut(section, "\n")
		for _, block := range regexp.MustCompile("(?s)```\\w*\n(.*?)```").FindAllStringSubmatch(section, -1) {
			p.blocks[heading] = append(p.blocks[heading], block[1])
		}
	}
	return p
}

// next takes the next block below a heading.
func (p *manualPage) next(t *testing.T, heading string) string {
	t.Helper()
	blocks := p.blocks[heading]
	if len(blocks) == 0 {
		t.Fatalf("the page has no further block below %q", heading)
	}

	p.blocks[heading] = blocks[1:]
	return blocks[0]
}

func (p *manualPage) wantAllTaken(t *testing.T) {
	for heading, blocks := range p.blocks {
		for _, block := range blocks {
			t.Errorf("this block below %q was not run:\n%s", heading, block)
		}
	}
}

// inShop returns a script that runs commands in the shop's folder, with the variables that the earlier ones have exported.
func inShop(commands string) string {
	return "touch ~/exported; . ~/exported; cd ~/shop\n" + commands + "\nexport -p >~/exported"
}

// inTerminal returns a script that runs commands in a terminal, and types a line when they show a prompt.
func inTerminal(commands, prompt, line string) string {
	return fmt.Sprintf(`cat >~/commands <<'END'
stty rows 24 cols 200
%s
END
		: >~/screen
		for _ in $(seq 600); do
			if grep -q '%s' ~/screen; then echo '%s'; break; fi
			if grep -q '^Script done' ~/screen; then break; fi
			sleep 0.5
		done | script --quiet --return --flush --command 'bash -e ~/commands' ~/screen`, commands, prompt, line)
}

// follow types the next block below a heading of the first month's page.
func (c *rentedCluster) follow(t *testing.T, heading string) string {
	t.Helper()
	return c.desk.types(t, inShop(c.page.next(t, heading)))
}

// followAsAnna is [rentedCluster.follow] for a block that needs root on staging's server.
func (c *rentedCluster) followAsAnna(t *testing.T, heading string) {
	t.Helper()
	c.desk.types(t, inShop(inTerminal(c.page.next(t, heading), "password", annasPassword)))
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q is missing in:\n%s", want, got)
	}
}

// deployFromCI runs the job as another user of the desk, who has only a copy of the folder and the three secrets.
func (c *rentedCluster) deployFromCI(t *testing.T) {
	const section = "Deploy from CI"
	c.follow(t, section)

	c.desk.types(t, `useradd --create-home --groups docker runner; cp -r shop ~runner; cd ~runner/shop
		echo 'Welcome from CI' >index.html; chown -R runner .
		export SSH_KEY=$(cat ~/ci-key) KNOWN_HOSTS=$(cat ~/ci-known-hosts) PACELINE_TOKEN=$(cat ~/ci-token)
		cat >../job <<'END'`+"\n"+c.page.next(t, section)+`END
		runuser -u runner -- bash -e ../job`)
	c.wantResponse(t, shopRequest, "Welcome from CI")

	c.desk.types(t, "if ssh -i ci-key tunnel@"+c.nodes[0].IP+" true; then exit 1; fi")
}

// addStaging uses a server that admits only a user whose sudo asks for a password.
func (c *rentedCluster) addStaging(t *testing.T) {
	const section, host = "Staging", "staging.example.com"
	c.desk.admit(t, c.staging)
	c.staging.run(t, "useradd --create-home --groups sudo anna; echo 'anna:%s' | chpasswd; mv .ssh ~anna; chown -R anna ~anna/.ssh", annasPassword)

	c.followAsAnna(t, section)
	c.trustCA(t, "staging")
	c.ca.point(host, c.staging.IP)
	wantText(t, c.follow(t, section), "https://"+host+"/")

	c.desk.run(t, "cd shop; grep -F %s paceline.staging.yaml; cat >paceline.staging.yaml <<'END'\n%sEND", host, c.page.next(t, section))
	c.follow(t, section)

	got, err := visit(c.ctx, c.visitor(c.staging), "GET https://"+host+"/")
	must(t, err)
	wantText(t, got, "Welcome to the shop")
	wantText(t, c.desk.types(t, "paceline exec --cluster staging shop-web -- sh -c 'echo $PAYMENTS'"), "sandbox")
	c.wantResponse(t, shopRequest, "Welcome from CI")
}

// openShell opens the page's shell in a container, and the same in a process.
func (c *rentedCluster) openShell(t *testing.T) {
	block := c.page.next(t, "A shell")
	for _, group := range []string{"shop-web", "cart"} {
		commands := strings.ReplaceAll(block, "shop-web", group)
		wantText(t, c.desk.types(t, inShop(inTerminal(commands, "[#$] $", "echo in $((6 * 7)); exit"))), "in 42")
	}
}

func (c *rentedCluster) readLogs(t *testing.T) {
	const section = "Logs"
	if _, err := visit(c.ctx, c.visitors()[0], "DELETE https://shop.example.com/not-implemented"); err == nil {
		t.Fatal("the shop accepts a DELETE")
	}
	const failedRequest = "DELETE shop.example.com/not-implemented 501"
	c.desk.await(t, "paceline logs --cluster production shop-web --access --path /not-implemented | grep -F '%s'", failedRequest)

	out := c.follow(t, section)
	wantText(t, out, `"GET / HTTP/1.1" 200`)
	wantText(t, out, failedRequest)

	c.desk.run(t, "cat >follow <<'END'\n%s\nEND\nsystemd-run --unit follow -p User=root bash -e ~/follow", inShop(c.page.next(t, section)))
	c.desk.await(t, "test -s shop-web.jsonl")
	c.wantResponse(t, shopRequest+"?later", "Welcome")
	c.desk.await(t, "grep -F '?later' shop-web.jsonl")
	c.desk.run(t, "systemctl stop follow")

	// A collector finds the shop's and the cart's lines in the files that the page names.
	for source, want := range map[string]string{"containers": "?later", "processes": "the cart has started"} {
		files := regexp.MustCompile(`\| ` + source + " \\| `(.*?)`").FindStringSubmatch(c.page.text)[1]
		var lines string
		for _, m := range c.nodes {
			lines += m.run(t, "cat %s || true", files)
		}
		wantText(t, lines, want)
	}
}

// upgrade installs the same program with one more byte, which makes it another build. It then rolls production back.
func (c *rentedCluster) upgrade(t *testing.T) {
	const section = "Upgrades"
	wantBinary := func(sum string, servers ...*server) {
		for _, m := range servers {
			if got := m.run(t, "sha256sum </proc/$(systemctl show --value -p MainPID paceline)/exe"); got != sum {
				t.Errorf("%s runs the binary %s, want %s", m.Name, got, sum)
			}
		}
		c.desk.wantCluster(t, "production", c.nodes)
	}

	old := c.desk.run(t, "sha256sum </usr/local/bin/paceline")
	next := c.desk.run(t, "{ cat /usr/local/bin/paceline; echo; } >next; install next /usr/local/bin/paceline; sha256sum <next")
	underLoad(t, c.visitors(), siteRequests, func() { c.followAsAnna(t, section) })
	wantBinary(next, append([]*server{c.staging}, c.nodes...)...)
	c.desk.types(t, "paceline backup verify before-upgrade.backup --recovery-key-file .config/paceline/logins/production.*.recovery-key")

	underLoad(t, c.visitors(), siteRequests, func() { c.follow(t, section) })
	wantBinary(old, c.nodes...)
}
