package command_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/command"
)

func TestOnlyLoopbackIsALocalCluster(t *testing.T) {
	for urls, want := range map[string]string{
		"http://127.0.0.1:7700 http://[::1]:7700 http://localhost": "",
		"https://prod.example":                        "https://prod.example",
		"https://localhost.example:7700":              "https://localhost.example:7700",
		"http://127.0.0.1:7700 http://192.0.2.1:7700": "http://192.0.2.1:7700",
	} {
		if got := command.DescribeCluster(strings.Fields(urls), false); got != want {
			t.Errorf("%s: got %q, want %q", urls, got, want)
		}
	}
}
