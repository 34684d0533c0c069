//go:build unix

package app_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
)

func TestDevRefusesWhatCannotRun(t *testing.T) {
	const template = "kind: template\nname: web\nartifact: .\ncommand: run\n---\n"
	const group = "kind: group\nname: web\ntemplate: web\nminSize: 1\nmaxSize: 1\n"

	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"one/run": "#!/bin/sh\n", "two/a": "", "two/b": "", "none/node_modules/tool": "", "none/.pacelineignore": "*",
		"storage/paceline.yaml": template + group + "service: {routeByShard: {key: 'path:1', durable: true}}",
		"tcp/paceline.yaml":     template + group + "service: {listeners: [{port: 5000, protocol: tcp}]}",
		"typo/paceline.yaml":    template + group + "servise: {}",
		"lone/paceline.yaml":    template,
		"web/paceline.yaml":     template + group,
		"api/paceline.yaml":     template + strings.Replace(group, "name: web", "name: api", 1),
		"env/paceline.yaml":     strings.Replace(template, "---", "secrets: {KEY: {secret: key}}\n---", 1) + group,
		"env/.env":              "KEY='open",
		"outside/paceline.yaml": strings.Replace(template, "artifact: .", "artifact: ../one", 1) + group,
	} {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("one", "link"); err != nil {
		t.Fatal(err)
	}

	for args, want := range map[string]string{
		"missing":                        "paceline new NAME",
		"none":                           "has no executable file",
		"./none":                         "paceline docs folders",
		"two":                            "several executable files: a, b",
		"tcp":                            "passes on only HTTP",
		"tcp/paceline.yaml":              "name its folder",
		"typo":                           "paceline.yaml:11: servise",
		"lone":                           "has no group that uses template web",
		"web web":                        "both have group web",
		"web api":                        "both have template web",
		"env":                            ".env:1: the value's quote is never closed",
		"web one --data-dir one/data":    "overlaps",
		"one --allow-host http://a.test": "is not a host name",
		"--allow-host a.test":            "needs a program's folder",
		"outside":                        "inside the file's directory",
		"storage --attach 8080":          "--attach needs turns",
		"--attach 8080":                  "needs the program's folder",
		"one --attach 7780":              "not among the cluster's ports",
		"one --attach 0":                 "from 1 to 65535",
		"one --data-dir one/data":        "such as one-data",
		"one --data-dir .":               "overlaps",
		"one --backup-dir link/new/dir":  "overlaps",
		os.TempDir():                     "contains the temporary directory",
	} {
		// Were the arguments accepted, the cluster would stop at once.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()

		var out strings.Builder
		code := cli.Run(ctx, app.NewRoot(cli.Options{Out: &out, Err: &out, OmitVerbs: true}), strings.Fields("dev "+args))
		if code == 0 || !strings.Contains(out.String(), want) {
			t.Errorf("dev %s: got exit code %d and %q, want %q", args, code, out.String(), want)
		}
	}
}
