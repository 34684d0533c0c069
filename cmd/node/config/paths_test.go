package config_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestPathsAreNotExpanded(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("~/old", 0o700); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ text, arg, refusal, warning string }{
		{text: "data-dir: ~/new", refusal: `data-dir "~/new" is taken as written: ~ is not expanded`},
		{text: "data-dir: ${HOME}/new", refusal: "${HOME} is not expanded"},
		{text: "token-file: /home/$USER/tokens", refusal: "$USER is not expanded"},
		{text: "allow: [/bin/sh, /home/$USER/bin/]", refusal: "$USER is not expanded"},
		{arg: "--api-cert=~anna/cert.pem", refusal: "~anna is not expanded"},
		{text: "data-dir: ~/old", warning: "~ is not expanded; the node uses the existing path"},
		{text: "data-dir: new~/$1\nzone: $ZONE"},
	} {
		if err := os.WriteFile("node.yaml", []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}

		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		new(config.Config).Flags(flags)
		if err := flags.Parse(strings.Fields(c.arg)); err != nil {
			t.Fatal(err)
		}

		warnings, err := config.Resolve(flags, func(string) (string, bool) { return "", false }, "node.yaml")
		if (err != nil) != (c.refusal != "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s%s: got the error %v, want %q", c.text, c.arg, err, c.refusal)
		}
		if (len(warnings) > 0) != (c.warning != "") || !strings.Contains(fmt.Sprint(warnings), c.warning) {
			t.Errorf("%s%s: got the warnings %q, want %q", c.text, c.arg, warnings, c.warning)
		}
	}
}
