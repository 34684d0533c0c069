package spec_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

func TestShellSyntax(t *testing.T) {
	// Commas separate the words.
	for command, want := range map[string]string{
		"a,&&,b":                         "&&",
		"a,||,b":                         "||",
		"pg_dump,|,gzip":                 "|",
		"a,;,b":                          ";",
		"a,&":                            "&",
		"a,>,out":                        ">",
		"a,>>/var/log/a.log":             ">>/var/log/a.log",
		"a,2>&1":                         "2>&1",
		"psql,<,dump.sql":                "<",
		"python manage.py clear":         "python manage.py clear",
		"MODE=fast,bin/job":              "MODE=fast",
		"psql,$DATABASE_URL":             "$DATABASE_URL",
		"psql,$DATABASE_URL,-c,select 1": "$DATABASE_URL",
		"a,--dir=${HOME}/x":              "--dir=${HOME}/x",
		"tar,cf,site-$(date +%F).tar":    "site-$(date +%F).tar",
		"httpd,$HOST:$PORT":              "$HOST:$PORT",
		"a,$PORT:$OTHER":                 "$PORT:$OTHER",
		"sh,-c,a,&&,b":                   "&&",
		",--verbose,|,tee":               "|",
		"find,/tmp,-exec,rm,{},;,&&,b":   "&&",

		"bin/web,migrate":                "",
		"sh,-c,a && b > $OUT":            "",
		"/bin/bash,-ec,$SCRIPT":          "",
		",-c,$SCRIPT":                    "",
		"find,/tmp,-exec,rm,{},;":        "",
		"a,--port=$PORT,:${PORT}":        "",
		"a,$PACELINE_VOLUMES/data":       "",
		"psql,--command,select $1 > 2;":  "",
		"awk,{print $NF}":                "",
		"a,>=3,<html>,a&b,a|b,$5,KEY=on": "",
	} {
		if got := spec.ShellSyntaxIn(strings.Split(command, ",")); got != want {
			t.Errorf("%s: found %q, want %q", command, got, want)
		}
	}
}

// A field that takes a command is known by its name, so a new one cannot be forgotten.
func TestEveryCommandFieldIsChecked(t *testing.T) {
	var fieldsOf func(of reflect.Type, prefix string) []string
	fieldsOf = func(of reflect.Type, prefix string) (found []string) {
		for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
			of = of.Elem()
		}
		if of.Kind() != reflect.Struct {
			return nil
		}

		for _, f := range reflect.VisibleFields(of) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			switch {
			case name == "" || name == "status" || f.Type.Kind() == reflect.Bool:
			case strings.HasSuffix(f.Name, "Command") || name == "entrypoint" || name == "dump" || name == "restore":
				found = append(found, prefix+name)
			default:
				found = append(found, fieldsOf(f.Type, prefix+name+".")...)
			}
		}
		return found
	}

	for _, kind := range fsm.ResourceKinds() {
		if kind.Level == 0 {
			continue
		}

		got, want := slices.Sorted(slices.Values(spec.CommandFields[kind.Name])), slices.Sorted(slices.Values(fieldsOf(kind.Type, "")))
		if !slices.Equal(got, want) {
			t.Errorf("kind %s: %q are checked, but it has %q", kind.Name, got, want)
		}
	}
}
