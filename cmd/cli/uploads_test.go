package cli_test

import (
	"context"
	"io"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// recordedUploads registers artifacts without keeping their files. Each has the executable "start".
type recordedUploads struct{ cluster *httpapitest.Cluster }

func (r recordedUploads) Upload(_ context.Context, digest, name string, size int64, body io.Reader) (*fsm.Artifact, error) {
	_, err := io.Copy(io.Discard, body)
	if err != nil {
		return nil, err
	}

	a := fsm.Artifact{Digest: digest, Name: name, Size: size, Nodes: []string{"n1"}, Programs: map[string]string{"start": ""}}
	r.cluster.Must(fsm.PutArtifact{Artifact: a, Sent: true})
	return &a, nil
}

func (recordedUploads) Keep(_ context.Context, a *fsm.Artifact) (*fsm.Artifact, error) { return a, nil }
