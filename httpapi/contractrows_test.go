package httpapi_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	kv "github.com/pacelinehq/paceline/keyvalue/store"
)

const secondLabels = `"labels":{"team":"shop"}`

// addSecondRows gives every list at least two items, and a label to some of those that can have one.
func (f *fixture) addSecondRows() {
	const bytesBody = "Content-Type: application/octet-stream"

	f.cluster.Node(fsm.Node{Name: "n4", Labels: map[string]string{"team": "shop"}})
	f.cluster.VolumeGroup("db2")
	f.succeed(http.MethodPost, "/v1/groups/web/deploy", `{"template":{`+secondLabels+`},"group":{`+secondLabels+`}}`)
	f.succeed(http.MethodPost, "/v1/groups/web/runs", `{"command":["/bin/true"]}`)
	f.succeed(http.MethodPut, "/v1/pools/more", `{"provider":"command","max":4,"resources":{"cpu":4,"memoryMiB":8192},`+secondLabels+`}`)
	f.succeed(http.MethodPut, fmt.Sprintf("/v1/artifacts/%x", sha256.Sum256([]byte("second"))), "second", bytesBody)
	f.succeed(http.MethodPut, "/v1/notifiers/second", `{"urlSecret":"chat-url"}`)
	f.succeed(http.MethodPut, "/v1/groups/web/crons/second", `{"at":"0 5 * * *","command":["/bin/true"]}`)
	f.succeed(http.MethodPut, "/v1/backup-schedules/second", `{"at":"0 5 * * *","dir":"more"}`)
	f.succeed(http.MethodPut, "/v1/keyspaces/second", `{"owners":"web","shards":2}`)
	f.succeed(http.MethodPatch, "/v1/groups/shop", `{"service":{"hosts":["shop.example.com","www.example.com"]}}`)
	f.succeed(http.MethodPost, "/v1/tokens", `{"name":"second","role":"viewer"}`)
	f.succeed(http.MethodPost, "/v1/invitations", "")
	f.succeed(http.MethodPost, "/v1/notifiers/second/test", "")
	f.suspend("/v1/groups/web")

	// Their activities have the same time, which a cursor must tell apart.
	f.cluster.Must(fsm.RetryGroup{Group: "web"}, fsm.RetryGroup{Group: "db"}, fsm.RetryGroup{Group: "web"})
	f.server.AwaitEvents()
}

func withSeveralKeys(cfg *httpapi.Config) { cfg.Keys = severalKeys{} }

type severalKeys struct{ bulkyKeys }

func (severalKeys) List(_ context.Context, _, _, after string, limit int) (list []kv.Value, more bool, _ error) {
	for _, key := range []string{"alice", "bob", "carol"} {
		if key > after {
			list = append(list, kv.Value{Key: key, Revision: 7})
		}
	}
	return list[:min(limit, len(list))], len(list) > limit, nil
}
