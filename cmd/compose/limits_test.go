package compose_test

import (
	"testing"
)

func TestLimits(t *testing.T) {
	const ulimits, pids = "template/shop-web container.ulimits", "template/shop-web container.pidsLimit"
	runCases(t, []translationCase{
		{"both forms", web(`ulimits: {nproc: 512, nofile: {soft: 1024, hard: 4096}, core: 0}`),
			want{fields: is(ulimits, `[{"hard":0,"name":"core","soft":0},{"hard":4096,"name":"nofile","soft":1024},{"hard":512,"name":"nproc","soft":512}]`)}},
		{"above the bound", web(`ulimits: {nofile: -1}`), want{note: "compose.yaml:4: the limit nofile is lowered to 1048576"}},
		{"processes", web(`pids_limit: -1`), want{fields: is(pids, "-1"), note: "the limit pids is lowered to 16384"}},
		{"processes of deploy", web(`deploy: {resources: {limits: {pids: 50}}}`), want{fields: is(pids, "50")}},
		{"soft above hard", web(`ulimits: {nofile: {soft: 2, hard: 1}}`), want{refusal: "compose.yaml:4: template shop-web: container.ulimits[0].soft must be"}},
		{"an unknown name", web(`ulimits: {files: 1}`), want{refusal: "must be one of core, cpu"}},
	})
}
