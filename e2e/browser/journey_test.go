package browser_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// importImages makes two images of this machine's shell. One reports the length of $PASSWORD and runs; the other fails at once.
func importImages(t *testing.T) (good, bad string) {
	tier.RequireProgram(t, "ldd")
	if exec.Command("docker", "info").Run() != nil {
		t.Skip("needs a Docker engine")
	}

	repository := fmt.Sprintf("paceline.invalid/browser-test-%d", os.Getpid())
	shell(t, `cd "$0"; mkdir bin
		for program in sh sleep; do
			cp -L /bin/$program bin
			cp -L --parents $(ldd /bin/$program | grep -o '/[^ ]*') .
		done
		chmod -R a+rX .
		tar c . | docker import -c 'CMD ["/bin/sh", "-c", "echo the password has ${#PASSWORD} characters; exec /bin/sleep 3600"]' - "$1:good"
		tar c . | docker import -c 'CMD ["/bin/sh", "-c", "echo \"<b>no config.yml</b>\"; exit 3"]' - "$1:bad"`, t.TempDir(), repository)
	return repository + ":good", repository + ":bad"
}

func shell(t *testing.T, script string, args ...string) {
	t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// removeContainers removes the containers of the images, with the images, once the nodes have stopped.
func removeContainers(t *testing.T, images ...string) {
	t.Cleanup(func() {
		for _, image := range images {
			shell(t, `id=$(docker images -q "$0"); docker ps -aq -f ancestor="$id" | xargs -r docker rm -fv || true; docker rmi -f "$id" || true`, image)
		}
	})
}

// An operator's day, by keyboard and without the CLI. Only the first token and the recovery key come from a terminal.
func TestOperatorsDay(t *testing.T) {
	tier.Require(t, tier.Nightly)
	t.Parallel()
	k := newKeyboard(t)
	good, bad := importImages(t)
	removeContainers(t, good, bad)
	backups := t.TempDir()
	c := newTrio(t, "--docker", "--trust-deployers", "--backup-dir", backups)
	c.run("cluster", "recovery-key", filepath.Join(c.host.Dir, "recovery.key"))
	k.signIn(c.procs["n1"].API(), c.run("token", "create", "anna", "--role", "admin"))

	// runs is true once the group has settled on a version.
	runs := func(version int) string {
		return fmt.Sprintf(`state.groups[0].version === %[1]d && state.rollouts[0].endedAt && state.instances.some(i => i.version === %[1]d && i.health === 'healthy')`, version)
	}

	t.Log("deploy an image")
	k.press("Settings", "New secret")
	k.fill("name", "password", "value", "first")
	k.submit()
	k.press("Editor")
	k.fill("text", "kind: backup-schedule\nname: nightly\nat: 0 3 * * *\ndir: "+backups+"\n")
	k.press("Review the plan")
	k.submit()

	k.press("Overview", "Deploy an image")
	k.fill("name", "shop", "image", good, "new.0.name", "PASSWORD", "new.0.secret", "password")
	k.submit()
	k.see(".head", "^shop 1 of 1 healthy")

	t.Log("shorten its rollouts in the editor")
	k.press(".group-parts Settings")
	k.press("open shop in the editor")
	k.until(`$('[name=text]')?.value.includes('kind: group')`)
	k.fill("text", strings.Replace(k.value("text"), "kind: template\n", "kind: template\nstop: {signal: KILL}\n", 1)+"update: {bake: 3s, watch: 0s}\n")
	k.press("Review the plan")
	k.see("#sheet", `template shop changed.*group shop changed.*update.bake none → "3s"`)
	k.submit()
	k.until(runs(2))

	t.Log("make it scale")
	k.search("shop")
	k.press(".group-parts Policies")
	k.press("Set scaling target of shop")
	k.fill("target", "70", "maxSize", "3")
	k.submit()
	k.see(".group-part", `2 policies enabled \(min 1, max 3\).*Tracks cpu with a target of 70`)

	t.Log("find why a deploy failed")
	k.press("Change image of shop")
	k.fill("image", bad)
	k.submit()
	k.see(".rollout", "rollout of v3 was rolled back")
	k.see(".rollout .failure", "<b>no config.yml</b>")

	t.Log("roll back")
	k.press(".group-parts Settings")
	k.press("Edit variables of shop")
	k.fill("new.0.name", "MODE", "new.0.value", "wrong")
	k.submit()
	k.until(runs(4))
	k.press("Roll back to v2")
	k.see("#sheet .differences", "environment.MODE")
	k.submit()
	k.until(runs(2))

	t.Log("rotate a secret")
	k.press("Settings", "Replace value of password")
	k.fill("value", "the second")
	k.submit()
	k.press("shop", ".group-parts Logs") // not that of a finding, which may end at any moment
	k.see(".group-part", "the password has 10 characters")
	k.until(runs(2))

	t.Log("drain a node")
	const running = `state.instances.filter(i => i.state === 'running')`
	k.until(running + `.length > 0`)
	node := drive(t, k.tab, `return `+running+`[0].node`)
	k.press("Nodes", ".list Drain "+node)
	k.see("#sheet", "will move")
	k.submit()
	k.until(running + `.length > 0 && ` + running + `.every(i => i.node !== '` + node + `')`)

	t.Log("find the last backup")
	k.press("Backups", "Back up now with nightly")
	k.submit()
	k.see("h1", "The last backup succeeded")
}
