// Package command is the provider that runs the operator's executable. docs/reference/providers.md describes the protocol.
package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

// Provider implements [provider.Provider] with an executable.
type Provider struct {
	// Path is the executable.
	Path string
	// DownloadURL is the directory with the files of "make dist", in which {version} stands for the version.
	// Without it, a machine's image must have Paceline installed.
	DownloadURL string
	// Settings are flags of the agent that every machine gets, by name. A repeatable flag may have several values.
	Settings map[string][]string
}

// Create implements [provider.Provider].
func (p *Provider) Create(ctx context.Context, r provider.Request) error {
	if err := checkMachine(r.Cluster, r.ID); err != nil {
		return err
	}

	document, err := p.CloudInit(r)
	if err != nil {
		return err
	}

	env := append(environment(r.Cluster),
		"PACELINE_MACHINE="+r.ID,
		"PACELINE_POOL="+r.Pool.Name,
		"PACELINE_ZONE="+r.Zone,
		"PACELINE_CPU="+formatCPU(r.Pool.Resources.CPU),
		"PACELINE_MEMORY="+strconv.FormatInt(r.Pool.Resources.MemoryMiB, 10),
		"PACELINE_VERSION="+r.Version,
		"PACELINE_DOWNLOAD_URL="+p.downloadURL(r.Version),
	)
	for key, value := range r.Pool.Params {
		env = append(env, "PACELINE_PARAM_"+paramName.Replace(strings.ToUpper(key))+"="+value)
	}

	secret, _, _ := strings.Cut(r.Invitation, "@")
	return p.run(ctx, call{verb: "create", env: env, stdin: document, secret: secret})
}

// Delete implements [provider.Provider].
func (p *Provider) Delete(ctx context.Context, cluster, id string) error {
	if err := checkMachine(cluster, id); err != nil {
		return err
	}
	return p.run(ctx, call{verb: "delete", env: append(environment(cluster), "PACELINE_MACHINE="+id)})
}

// List implements [provider.Provider].
func (p *Provider) List(ctx context.Context, cluster string) ([]provider.Machine, error) {
	if err := checkCluster(cluster); err != nil {
		return nil, err
	}

	out := &tail{limit: maxListBytes}
	if err := p.run(ctx, call{verb: "list", env: environment(cluster), stdout: out}); err != nil {
		return nil, err
	}
	if out.isCut {
		return nil, fmt.Errorf("list printed more than %d bytes", maxListBytes)
	}
	return parseList(string(out.data), cluster)
}

var paramName = strings.NewReplacer("-", "_", ".", "_")

// environment returns the node's environment, which may hold the cloud's credentials, without the node's own settings.
func environment(cluster string) []string {
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, "PACELINE_") || strings.HasPrefix(entry, "NOTIFY_SOCKET=")
	})
	return append(env, "PACELINE_CLUSTER="+cluster)
}

// checkCluster refuses an ID that a script's filter could take for "every cluster".
func checkCluster(cluster string) error {
	if !fsm.ValidName(strings.ToLower(cluster)) {
		return fmt.Errorf("%.80q is not the ID of a cluster", cluster)
	}
	return nil
}

func checkMachine(cluster, id string) error {
	if !fsm.ValidName(id) {
		return fmt.Errorf("%.80q is not the ID of a machine", id)
	}
	return checkCluster(cluster)
}

func formatCPU(cores float64) string { return strconv.FormatFloat(cores, 'f', -1, 64) }
