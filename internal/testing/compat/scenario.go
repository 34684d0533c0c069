package compat

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

//go:embed scenario.txt
var scenario string

// step is a line of the scenario: an awaited word, the command, and its arguments.
var step = regexp.MustCompile(`(?m)^(?:until (\S+) )?([a-z][a-z -]*) \|(.*)$`)

// dataKeys are the fields whose keys are data and not names of fields.
var dataKeys = []string{"environment", "labels", "nodeLabels", "metrics"}

// chanceFact shows only if two commands happen to share a log entry, which no pace ensures. The API's list has the same field.
var chanceFact = Fact{"output", "audit list | .items[]", "number"}

// Observe runs the scenario against a new node, and returns what only a running program shows:
// exit codes, the fields of -o json, the API, the labels of metrics, and the variables of instances.
// A pause before each line imitates a slow machine.
func (p *Program) Observe(ctx context.Context, pause time.Duration) (Surface, error) {
	n, err := startNode(ctx, p)
	if err != nil {
		return nil, err
	}
	defer n.ports.Release()

	o := observer{node: n, found: Surface{}}
	err = o.observe(ctx, pause)
	err = errors.Join(err, o.deleteGroups(context.WithoutCancel(ctx)))
	err = errors.Join(err, n.agent.Stop(patience))

	_, refused := n.run(ctx, "group", "list", "--timeout", "1s")
	o.found.add("exit-codes", "group list, without a node", exitCode(refused))
	delete(o.found, chanceFact)
	return o.found, err
}

// observer collects the facts of one run of the scenario.
type observer struct {
	*node
	found Surface
}

func (o observer) observe(ctx context.Context, pause time.Duration) error {
	if err := o.writeInputs(); err != nil {
		return err
	}
	for _, line := range step.FindAllStringSubmatch(scenario, -1) {
		if !o.program.has(line[2]) {
			continue
		}
		time.Sleep(pause)
		if err := o.take(ctx, line[1], line[2]+line[3]); err != nil {
			return err
		}
	}
	return errors.Join(o.addVariables(ctx), o.addMetrics(ctx), o.addAPI(ctx))
}

// writeInputs writes the files that the scenario names.
func (o observer) writeInputs() error {
	load := "time,requests\n"
	for k := range 30 {
		load += fmt.Sprintf("%s,%d\n", time.Date(2026, 1, 1, 0, k, 0, 0, time.UTC).Format(time.RFC3339), 100+20*k)
	}

	for name, text := range map[string]string{
		"shell.json":    `{"driver":"process","command":"/bin/sh","args":["-c","env; echo end of variables; exec sleep 600"],"userData":"x"}`,
		"fleet.yaml":    "kind: template\nname: planned\ndriver: process\ncommand: '@sample'\n",
		"compose.yaml":  "name: shop\nservices:\n  web:\n    image: shop:1\n",
		"durable.jsonl": `{"key":"ben","values":{"count":2}}` + "\n",
		"keys.jsonl":    `{"key":"bob","value":"2"}` + "\n",
		"load.csv":      load,
		"program":       "#!/bin/sh\n",
	} {
		if err := os.WriteFile(filepath.Join(o.dir, name), []byte(text), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// take runs one line. That the command fails is a fact and no error, unless a word is awaited.
func (o observer) take(ctx context.Context, awaited, line string) error {
	args := append([]string{"-o", "json"}, strings.Fields(line)...)
	if at := slices.Index(args, "WEB"); at >= 0 {
		args[at] = o.instanceOf(ctx, "web")
	}
	if at := slices.Index(args, "LEAPDAY"); at >= 0 {
		args[at] = "0 3 29 2 *"
	}
	if at := slices.Index(args, "COUNTER"); at >= 0 {
		args[at] = "visits"
		if err := o.count(ctx, args[at]); err != nil {
			return err
		}
	}

	var out []byte
	var failure error
	err := o.until(ctx, func() error {
		out, failure = o.run(ctx, args...)
		if awaited != "" && !bytes.Contains(out, []byte(awaited)) {
			return cmp.Or(failure, fmt.Errorf("%s does not print %s: %s", line, awaited, out))
		}
		return nil
	})
	if err != nil {
		return err
	}

	o.found.add("exit-codes", line, exitCode(failure))
	for values := json.NewDecoder(bytes.NewReader(out)); ; {
		var v any
		if values.Decode(&v) != nil { // the end, or a command that prints no JSON
			return nil
		}
		o.addFields(line, "", v)
	}
}

// count has the sample in the group "counters" write a durable key.
func (o observer) count(ctx context.Context, key string) error {
	return o.until(ctx, func() error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+o.traffic+"/counters/"+key, nil)
		if err != nil {
			return err
		}
		req.Host = "counters.example"

		_, err = send(req)
		return err
	})
}

func exitCode(err error) string {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return strconv.Itoa(exit.ExitCode())
	}
	if err != nil {
		return "did-not-run"
	}
	return "0"
}

func (o observer) addFields(line, at string, v any) {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			o.addFields(line, at+"[]", item)
		}
	case map[string]any:
		for name, value := range v {
			o.found.add("output", line+" | "+cmp.Or(at, "."), name)
			if _, isMap := value.(map[string]any); !isMap || !slices.Contains(dataKeys, name) {
				o.addFields(line, at+"."+name, value)
			}
		}
	}
}

// instanceOf returns the id of a group's first instance, or "" if it has none.
func (o observer) instanceOf(ctx context.Context, group string) string {
	out, _ := o.run(ctx, "instance", "list", "--group", group, "-o", "name")
	id, _, _ := strings.Cut(string(out), "\n")
	return id
}

var assignment = regexp.MustCompile(`(?m)^(PACELINE_\w+|PORT|HOME|PATH|TMPDIR)=`)

// addVariables adds the environment that an instance has printed.
func (o observer) addVariables(ctx context.Context) error {
	return o.until(ctx, func() error {
		out, err := o.run(ctx, "instance", "logs", o.instanceOf(ctx, "shell"))
		if !bytes.Contains(out, []byte("end of variables")) {
			return cmp.Or(err, fmt.Errorf("the instance has not printed its environment: %s", out))
		}
		for _, name := range assignment.FindAllSubmatch(out, -1) {
			o.found.add("environment", "instance", string(name[1]))
		}
		return nil
	})
}

var (
	metricType = regexp.MustCompile(`(?m)^# TYPE (paceline_\w+) (\w+)$`)
	labelName  = regexp.MustCompile(`[{,](\w+)="`)
)

// addMetrics adds the types and labels of the metrics, after a request through the proxy.
func (o observer) addMetrics(ctx context.Context) error {
	err := o.until(ctx, func() error {
		_, err := get(ctx, o.traffic, "/")
		return err
	})
	if err != nil {
		return err
	}
	text, err := get(ctx, o.api, "/metrics")
	if err != nil {
		return err
	}

	family := "" // the one that the line belongs to, if it is ours
	for line := range strings.Lines(string(text)) {
		if m := metricType.FindStringSubmatch(line); m != nil {
			family = m[1]
			o.found.add("metrics", family, "type="+m[2])
		}
		if family == "" || !strings.HasPrefix(line, family) {
			continue
		}
		for _, m := range labelName.FindAllStringSubmatch(line, -1) {
			o.found.add("metrics", family, "label="+m[1])
		}
	}
	return nil
}

func (o observer) addAPI(ctx context.Context) error {
	raw, err := get(ctx, o.api, "/openapi.json")
	if err != nil {
		return err
	}
	api, err := OpenAPI(raw)
	maps.Copy(o.found, api)
	return err
}

// deleteGroups ends the instances, which would outlive the node.
func (o observer) deleteGroups(ctx context.Context) error {
	return o.until(ctx, func() error {
		out, err := o.run(ctx, "group", "list", "-o", "name")
		left := strings.Fields(string(out))
		for _, group := range left {
			_, _ = o.run(ctx, "group", "delete", group) // the next listing tells whether it worked
		}
		if len(left) > 0 {
			return fmt.Errorf("groups are not deleted: %v", left)
		}
		return err
	})
}
