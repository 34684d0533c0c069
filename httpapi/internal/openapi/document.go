package openapi

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
)

// tags are the chapters of the document, in the order of a first reading.
var tags = []*huma.Tag{
	{Name: "templates", Description: "Instance definitions: program, resources and health check."},
	{Name: "groups", Description: "Sets of instances of a template, kept at a desired size."},
	{Name: "rollouts", Description: "The replacement of a group's instances by a new version, and commands that run once."},
	{Name: "policies", Description: "Rules that the autoscaler uses to resize a group."},
	{Name: "files", Description: "Bulk operations on resources: plan, apply and export."},
	{Name: "why", Description: "A group's scaling decisions and activities, with their reasons."},
	{Name: "metrics", Description: "Metric samples used by scaling policies."},
	{Name: "instances", Description: "Individual instances, their health and their output."},
	{Name: "volumes", Description: "Directories on one node that outlive the instances of their group."},
	{Name: "services", Description: "Where the instances of a group can be reached."},
	{Name: "backups", Description: "Encrypted backups of the state, artifacts, keys and volumes."},
	{Name: "certificates", Description: "The certificates of HTTPS services, and the CA that issues them."},
	{Name: "sessions", Description: "Session affinity and shared session data."},
	{Name: "secrets", Description: "Values that instances receive, and that the API never returns."},
	{Name: "artifacts", Description: "Uploaded programs."},
	{Name: "crons", Description: "Commands that run on a schedule."},
	{Name: "notifiers", Description: "Webhooks that are called when a problem begins or ends."},
	{Name: "shards", Description: "Keyspaces, and the instances or nodes that own their shards."},
	{Name: "keys", Description: "The keys and values that the nodes store."},
	{Name: "tokens", Description: "API tokens, and signing in to the web UI."},
	{Name: "audit", Description: "Who has changed what."},
	{Name: "nodes", Description: "The nodes of the cluster."},
	{Name: "pools", Description: "Sets of machines that the cluster creates and deletes as its work requires."},
	{Name: "cluster", Description: "Leader, members and snapshots."},
	{Name: "events", Description: "Event history and live streams."},
	{Name: "node", Description: "Endpoints local to the responding node: probes, metrics and this document."},
	{Name: "consul", Description: "A subset of Consul's API, for clients that use it for service discovery."},
}

const schemaPrefix = "#/components/schemas/"

// newDocument is the document before its operations.
func newDocument() *huma.OpenAPI {
	schemas := huma.NewMapRegistry(schemaPrefix, huma.DefaultSchemaNamer)
	schemas.RegisterTypeAlias(reflect.TypeFor[fsm.Duration](), reflect.TypeFor[durationText]())
	doc := &huma.OpenAPI{
		OpenAPI: "3.1.0",
		Info: &huma.Info{
			Title: "Paceline", Version: "v1", License: &huma.License{Name: "Apache-2.0", Identifier: "Apache-2.0"},
			Description: "Any node accepts requests; writes are forwarded to the leader. Every response reports which index of the replicated state it " +
				"reflects (Paceline-Index), which node served it (Paceline-Served-By) and how old that state was (Paceline-Stale-Ms). " +
				"Later releases may add fields to responses. A request with a field that the node does not know is refused.",
		},
		Servers: []*huma.Server{{URL: "/", Description: "The node that served this document; any other node works too."}},
		Tags:    tags,
		Components: &huma.Components{
			Schemas: schemas,
			Headers: map[string]*huma.Header{},
			Responses: map[string]*huma.Response{"Problem": {
				Description: "An error, identified by its code.", Headers: headers("Retry-After", "WWW-Authenticate"),
				Content: map[string]*huma.MediaType{client.ProblemType: {Schema: schemas.Schema(reflect.TypeFor[client.Problem](), true, "")}},
			}},
			SecuritySchemes: map[string]*huma.SecurityScheme{
				"token": {Type: "http", Scheme: "bearer", Description: "A token from the node's token file; not required if the node has none. " +
					"Heartbeats, metrics, session data and the shard maps of a group also accept the instance token in PACELINE_TOKEN."},
			},
		},
	}
	for name, text := range headerDocs {
		doc.Components.Headers[name] = &huma.Param{Description: text, Schema: &huma.Schema{Type: huma.TypeString}}
	}
	return doc
}

// durationText is how a duration looks in JSON.
type durationText struct{}

// Schema implements [huma.SchemaProvider].
func (durationText) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{Type: huma.TypeString, Description: "A Go duration.", Examples: []any{"30s"}}
}

// operation describes a route.
func operation(reg huma.Registry, r *api.Route) *huma.Operation {
	op := &huma.Operation{
		OperationID: r.ID, Method: r.Method, Path: r.Path, Summary: r.Summary, Tags: []string{r.Tag},
		Responses:  map[string]*huma.Response{},
		Extensions: map[string]any{"x-paceline-role": string(r.Access)},
	}
	if r.Access != api.Public {
		op.Security = []map[string][]string{{"token": {}}}
	}
	for _, name := range api.PathParams(r.Path) {
		s := &huma.Schema{Type: huma.TypeString}
		if slices.Contains(nameParams, name) {
			isName(s)
		}
		op.Parameters = append(op.Parameters, &huma.Param{Name: name, In: "path", Required: true, Schema: s})
	}
	for _, p := range r.AllParams() {
		op.Parameters = append(op.Parameters, &huma.Param{Name: p.Name, In: "query", Description: p.Doc, Required: p.Required, Schema: schema(p)})
	}
	op.Parameters = append(op.Parameters, headerParams(r)...)
	op.Parameters = append(op.Parameters, recoveryKeyParam(r)...)
	op.RequestBody = requestBody(reg, r)
	describeAnswers(reg, r, op)
	addExample(op, Examples[r.ID])
	return op
}

// recoveryKeyParam returns the header of the operations that decrypt a file.
func recoveryKeyParam(r *api.Route) []*huma.Param {
	p := &huma.Param{Name: client.HeaderRecoveryKey, In: "header", Schema: &huma.Schema{Type: huma.TypeString}}
	switch r.ID {
	case "restore-backup", "drill-backup":
		p.Description = "The recovery key of the cluster that saved the backup."
	case "restore-snapshot":
		p.Description = "The recovery key of the cluster that saved the snapshot, if that is another cluster and the snapshot has secrets."
	default:
		return nil
	}
	return []*huma.Param{p}
}

func headerParams(r *api.Route) []*huma.Param {
	add := func(list []*huma.Param, name, doc string) []*huma.Param {
		return append(list, &huma.Param{Name: name, In: "header", Description: doc, Schema: &huma.Schema{Type: huma.TypeString}})
	}
	var list []*huma.Param
	if r.Write && !r.Stream {
		list = add(list, client.HeaderIdempotencyKey, "Makes a retried write apply only once, for 24 hours. The ETag is that of the first response; Paceline-Superseded: true means that the resource has since been changed or deleted.")
	}
	if r.AcceptsPreconditions() {
		list = add(list, "If-Match", "Write only if the resource still has this ETag, or, with *, if it exists.")
		list = add(list, "If-None-Match", "With *, write only if the resource does not exist.")
	}
	if r.Revalidates() {
		list = add(list, "If-None-Match", "Respond with 304 if the resource still has this ETag.")
	}
	if r.ID == "apply" || r.ID == "start-run" {
		list = add(list, client.HeaderFeatureLevel, "The newest feature level that the client knows. Below the previous release's, it can neither confirm a plan nor start a run.")
	}
	if r.ID == "list-events" || r.Service {
		list = add(list, client.HeaderFeatureLevel, "The newest feature level that the client knows. From 13 on, stream.stale is an event, and not a comment.")
	}
	if r.ID == "list-events" || r.ID == "get-state" || r.Service {
		list = add(list, "Last-Event-ID", "Resume a stream after this event.")
	}
	return list
}

func requestBody(reg huma.Registry, r *api.Route) *huma.RequestBody {
	media := cmp.Or(r.Media, "application/json")
	switch {
	case media == api.Octets || media == api.MediaCSV:
		return &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{media: {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary"}}}}
	case r.Body == nil:
		return nil
	case media == api.MergePatch:
		s := &huma.Schema{Ref: reg.Schema(reflect.TypeOf(r.Body), true, "").Ref + patchSuffix}
		return &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{media: {Schema: s}}}
	}
	return &huma.RequestBody{Required: !r.BodyOptional, Content: map[string]*huma.MediaType{media: {Schema: reg.Schema(reflect.TypeOf(r.Body), true, "")}}}
}

func describeAnswers(reg huma.Registry, r *api.Route, op *huma.Operation) {
	status := cmp.Or(r.Status, http.StatusOK)
	op.Responses[strconv.Itoa(status)] = success(reg, r, status)
	if r.ID == "start-maintenance" || (r.Write && r.Conditional && (r.Method == http.MethodPut || r.ID == "deploy-group")) {
		op.Responses["201"] = success(reg, r, http.StatusCreated)
	}
	if r.Revalidates() {
		op.Responses["304"] = &huma.Response{Description: "The resource still has the ETag in If-None-Match.", Headers: headers("ETag")}
	}

	// Not "default": oapi-codegen would decode a successful stream of JSON lines as that.
	for _, statuses := range []string{"4XX", "5XX"} {
		op.Responses[statuses] = &huma.Response{Ref: "#/components/responses/Problem"}
	}
}

func success(reg huma.Registry, r *api.Route, status int) *huma.Response {
	names := slices.Clone(r.Headers)
	if r.Write && !r.Stream {
		names = append(names, client.HeaderSuperseded)
	}
	if r.ETag != 0 {
		names = append(names, "ETag")
	}
	if r.Service {
		names = append(names, client.HeaderServiceIndex)
	}
	if r.Consul {
		names = append(names, consulHeaders...)
	}
	resp := &huma.Response{Description: http.StatusText(status), Headers: headers(names...), Content: map[string]*huma.MediaType{}}
	if r.Produces == api.TypeJSONLines {
		line := reg.Schema(reflect.TypeOf(r.Answer), true, "")
		resp.Content[r.Produces] = &huma.MediaType{Schema: &huma.Schema{Type: huma.TypeArray, Items: line, Description: "A stream with one JSON object per line."}}
		return resp
	}
	if r.Produces != "" {
		s := &huma.Schema{Type: huma.TypeString}
		if strings.HasSuffix(r.Produces, "json") {
			s.Type = huma.TypeObject
		}
		resp.Content[r.Produces] = &huma.MediaType{Schema: s}
	}
	if r.Answer != nil {
		resp.Content["application/json"] = &huma.MediaType{Schema: reg.Schema(reflect.TypeOf(r.Answer), true, "")}
	}
	if r.ID == "list-events" || r.ID == "get-state" || r.ID == "run-job" || r.Service {
		resp.Content["text/event-stream"] = &huma.MediaType{Schema: &huma.Schema{Type: huma.TypeString, Description: "A stream of server-sent events, if the request accepts this type."}}
	}
	return resp
}

// headerDocs describes the headers of responses. Every response has the first four.
var headerDocs = map[string]string{
	client.HeaderIndex:        "The index of the replicated log that the response reflects.",
	client.HeaderServedBy:     "The node that served the request.",
	client.HeaderStale:        "The age of the state used for the response, in milliseconds.",
	client.HeaderRequestID:    "Identifies the request in the node's log.",
	client.HeaderSuperseded:   "true in the response to a retried write if the resource has changed since the original write.",
	client.HeaderWarning:      "A warning about a request that has succeeded, such as a number of shards for which applications must be rebuilt.",
	client.HeaderServiceIndex: "The index at which the service last changed; use it to block until the next change.",
	client.HeaderLogOffset:    "The offset at which to continue reading the log.",
	client.HeaderExpiresAt:    "When the data expires, in RFC 3339 format.",
	"ETag":                    "The revision of the resource, for If-Match and If-None-Match.",
	"Retry-After":             "When to try again, in seconds.",
	"Set-Cookie":              "The browser's half of the session.",
	"WWW-Authenticate":        "How to authenticate.",
	"X-Consul-Index":          "The same as Paceline-Index, for Consul clients.",
	"X-Consul-KnownLeader":    "true while there is a leader.",
	"X-Consul-LastContact":    "The same as Paceline-Stale-Ms, for Consul clients.",
}

var (
	commonHeaders = []string{client.HeaderIndex, client.HeaderServedBy, client.HeaderStale, client.HeaderRequestID}
	consulHeaders = []string{"X-Consul-Index", "X-Consul-KnownLeader", "X-Consul-LastContact"}
)

// headers refers to the headers that every response has, and to more of them.
func headers(more ...string) map[string]*huma.Param {
	refs := map[string]*huma.Param{}
	for _, name := range slices.Concat(commonHeaders, more) {
		refs[name] = &huma.Param{Ref: "#/components/headers/" + name}
	}
	return refs
}

// comments are the Go comments of the API's types, by "Group" and "Group.minSize";
// a test writes them.
//
//go:embed fielddocs.json
var comments []byte

// commonFields describe the fields that mean the same wherever they stand.
var commonFields = map[string]string{
	"name": "The name: lowercase letters, digits and dashes.", "labels": "Free-form labels for organizing and filtering.",
	"revision": "The revision of this resource, used as its ETag and compared with If-Match.",
	"group":    "The group.", "template": "The template.", "version": "The version of the template.", "policy": "The policy.",
	"node": "The node.", "pool": "The node pool.", "zone": "The node's zone.", "instance": "The instance ID.",
	"incarnation": "The number of times the instance has started.", "session": "The session ID.",
	"index": "The index of the replicated log.", "at": "When it happened.",
	"createdAt": "When it was created.", "updatedAt": "When it was last changed.",
	"actor": "Who made the change: a token's role, or a cluster component.", "reason": "A human-readable reason.",
	"members": "The nodes that belong to the cluster.",
}

// addDescriptions gives every schema and field its description.
func addDescriptions(schemas huma.Registry) error {
	docs := map[string]string{}
	if err := json.Unmarshal(comments, &docs); err != nil {
		return err
	}
	for name, s := range schemas.Map() {
		typ, _, generic := strings.Cut(schemas.TypeFromRef(schemaPrefix+name).Name(), "[")
		if !generic {
			typ = name
		}
		s.Description = docs[typ]
		for field, p := range s.Properties {
			p.Description = cmp.Or(docs[typ+"."+field], commonFields[field])
		}
	}
	return nil
}

// Render renders the OpenAPI document of the routes.
func Render(routes []*api.Route) ([]byte, error) {
	doc := newDocument()
	for _, r := range routes {
		doc.AddOperation(operation(doc.Components.Schemas, r))
	}
	if err := addDescriptions(doc.Components.Schemas); err != nil {
		return nil, err
	}
	codes := []any{}
	for _, kind := range slices.Sorted(maps.Keys(api.StatusOf)) {
		codes = append(codes, kind)
	}
	doc.Components.Schemas.Map()["Problem"].Properties["code"].Enum = codes
	for name, s := range doc.Components.Schemas.Map() {
		openToNewFields(s)
		dropNullOfOptionalLists(s)
		n, ok := jsonbody.Notes[name]
		if !ok {
			continue
		}
		for _, field := range n.ReadOnly {
			s.Properties[field].ReadOnly = true
		}
		if n.Required != nil {
			// Read-only fields are required of responses only, as OpenAPI has it.
			s.Required = slices.Concat(n.Required, requiredOf(s, n.ReadOnly))
			slices.Sort(s.Required)
		}
		for field, words := range n.Enums {
			s.Properties[field].Enum = words
		}
	}
	for name, field := range map[string]string{"Template": "environment", "HealthCheck": "headers"} { // null is a hidden value
		doc.Components.Schemas.Map()[name].Properties[field].AdditionalProperties = &huma.Schema{Type: huma.TypeString, Nullable: true}
	}
	if err := addRules(doc.Components.Schemas.Map()); err != nil {
		return nil, err
	}

	patches := patchSchemas(doc.Components.Schemas.Map())
	for _, r := range routes {
		if r.Media == api.MergePatch {
			patches.add(reflect.TypeOf(r.Body).Name())
		}
	}
	patches.addDeploy()

	raw, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		return nil, err
	}
	return append(raw, '\n'), nil
}

// openToNewFields lets a client that validates responses read those of later releases.
func openToNewFields(s *huma.Schema) {
	if s.AdditionalProperties == false {
		s.AdditionalProperties = nil
	}
}

// dropNullOfOptionalLists corrects the type of lists that are left out when they are empty.
func dropNullOfOptionalLists(s *huma.Schema) {
	for field, p := range s.Properties {
		if p.Type == huma.TypeArray && !slices.Contains(s.Required, field) {
			p.Nullable = false
		}
	}
}

// requiredOf keeps those of the fields that the schema calls required.
func requiredOf(s *huma.Schema, fields []string) []string {
	return slices.DeleteFunc(slices.Clone(fields), func(f string) bool { return !slices.Contains(s.Required, f) })
}
