package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestExpandVariables(t *testing.T) {
	for text, want := range map[string]string{
		"redis://$HOST:${PORT}/0":  "redis://db:5432/0",
		"${HOST}name $HOST.local":  "dbname db.local",
		"$$HOST $${HOST} $$$HOST":  "$HOST ${HOST} $db",
		"5$ $1 $(date) $":          "5$ $1 $(date) $",
		"$PASSWORD":                "p@ss w/rd+${HOST}",
		"app:${PASSWORD:url}@host": "app:p%40ss%20w%2Frd%2B%24%7BHOST%7D@host",
		"<$ADDRESS>":               "<db:5432$>",
		"${node.name}":             "one",
	} {
		env := map[string]string{"HOST": "db", "PORT": "5432", "PASSWORD": "p@ss w/rd+${HOST}", "ADDRESS": "$HOST:$PORT$$", "node.name": "one", "X": text}
		err := fsm.ExpandVariables(env, []string{"X", "ADDRESS"})
		if err != nil || env["X"] != want || env["PASSWORD"] != "p@ss w/rd+${HOST}" {
			t.Errorf("%s: got %q, %v; want %q", text, env["X"], err, want)
		}
	}
}

func TestExpandIsValidated(t *testing.T) {
	for text, want := range map[string]string{
		"$PG_HOST:$PG_PORT $TOKEN $PORT $PACELINE_SECRETS/key $LITERAL": "",

		"$OTHER_SECRET":    "refers to OTHER_SECRET, which is no variable",
		"$key":             "refers to key, which is no variable", // a file
		"$PACELINE_SECRET": "which is no variable",
		"$X":               "refers to itself",
		"$Y":               "refers to itself",
		"${TOKEN:-none}":   "begins neither",
		"${TOKEN":          "begins neither",
		"$L40":             "more than 32768 bytes",
	} {
		template := linking("shop", "db=PG").Template
		template.Secrets = map[string]fsm.SecretUse{"TOKEN": {Secret: "token"}, "key": {Secret: "key", As: fsm.SecretAsFile}}
		template.Environment = map[string]string{"X": text, "Y": "$X", "LITERAL": "${UNSET}", "L0": "hunter2"}
		template.Expand = []string{"X", "Y"}
		for k := 1; k <= 40 && text == "$L40"; k++ {
			name := fmt.Sprint("L", k)
			template.Environment[name], template.Expand = fmt.Sprintf("$L%d$L%[1]d", k-1), append(template.Expand, name)
		}

		err := template.Validate()
		if (err == nil) != (want == "") || (err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2"))) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestOnlyHTTPLinksHaveAURL(t *testing.T) {
	for link, want := range map[string]fsm.Kind{"api=TO": "", "db=TO": fsm.Invalid} {
		put := linking("shop", link)
		put.Template.Environment, put.Template.Expand = map[string]string{"X": "$TO_URL/v1"}, []string{"X"}
		withInternal(t).wantKind(want, "admin", put)
	}
}

func TestNoReferenceToAPortThatIsNotSet(t *testing.T) {
	for _, isUnset := range []bool{false, true} {
		template := fsm.Template{
			Name: "web", Driver: fsm.DriverDocker, Image: "app", Container: &fsm.Container{NoPortVariable: isUnset},
			Environment: map[string]string{"X": ":$PORT"}, Expand: []string{"X"},
		}
		if err := template.Validate(); (err != nil) != isUnset {
			t.Errorf("with noPortVariable %t: %v", isUnset, err)
		}
	}
}
