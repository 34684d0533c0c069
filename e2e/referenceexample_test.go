//go:build linux

package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// importNginx makes an image of this machine's nginx. Its arguments are a new directory, the program, a label and the tag.
const importNginx = `mkdir "$0"; cd "$0"
mkdir -p etc/nginx run var/lib/nginx var/log/nginx
cp -L --parents "$1" $(ldd "$1" | grep -o '/[^ ]*') .
echo 'nobody:x:65534:65534::/:' >etc/passwd
echo 'nogroup:x:65534:' >etc/group
echo 'daemon off; user nobody nogroup; events {} http { server { listen 80; return 200; } }' >etc/nginx/nginx.conf
chmod -R a+rX .
tar -c . | docker import -c "LABEL $2=1" -c 'EXPOSE 80' -c "CMD [\"$1\"]" - "$3"`

// TestReferenceExample runs examples/autoscaling/run.sh against three nodes in three zones.
func TestReferenceExample(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, "curl")
	nginx := tier.RequireProgram(t, "nginx")

	f := unprivilegedDockerFleet(t, 3, "--trust-deployers")
	f.reachesNewestLevel()
	label := filepath.Base(f.dir)
	image := "nginx-" + strings.ToLower(label)
	outputOf(t, "sh", "-ec", importNginx, filepath.Join(f.dir, "image"), nginx, label, image)

	for round := range tier.Pick(1, 1, 20) {
		if round > 0 { // as examples/autoscaling/README.md says
			f.cli("group", "delete", "web-servers", "--wait")
			f.cli("template", "delete", "web-server")
		}

		script := exec.CommandContext(t.Context(), "../examples/autoscaling/run.sh")
		script.Env = append(os.Environ(), "API=http://"+f.nodes[round%3].api(), "IMAGE="+image)
		out, err := script.CombinedOutput()
		if err != nil {
			t.Fatalf("round %d: %v: %s", round, err, out)
		}

		_, history, _ := strings.Cut(string(out), "7. The scaling history")
		if !strings.Contains(history, "launched by hand") || !strings.Contains(history, "scale-up") {
			t.Errorf("round %d: the history lacks the launch or the policy: %s", round, history)
		}

		zones := map[string]int{}
		for _, i := range f.active("web-servers") {
			zones[i.Zone]++
		}
		if zones["a"]+zones["b"]+zones["c"] != 5 || len(zones) != 3 {
			t.Errorf("round %d: instances by zone: %v", round, zones)
		}
	}
}
