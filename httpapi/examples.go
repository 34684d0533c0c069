package httpapi

// example is a request that works. The OpenAPI document and the API page show it, and a test sends it.
// An operation without a row in [examples] has an example too: its path, filled in from [pathExamples].
type example struct {
	// params has the values of parameters by name, wherever they stand: path, query or header.
	// A header is there only if the operation requires it.
	params map[string]string
	// body is the text of the body. file names a file instead, for a body that nobody types.
	body, file string
}

// pathExamples has a value for each parameter of a path.
var pathExamples = map[string]string{
	"cron":       "sweep",
	"decision":   "1",
	"group":      "web",
	"host":       "shop.example.com",
	"instance":   exampleInstance,
	"invitation": "7kq2m9xd",
	"key":        "alice",
	"keyspace":   "orders",
	"machine":    "workers-2e7d2c-4hx9qa",
	"node":       "n2",
	"notifier":   "ops",
	"policy":     "busy",
	"pool":       "workers",
	"rollout":    "1",
	"run":        "1",
	"schedule":   "nightly",
	"secret":     "example-password",
	"service":    "web",
	"session":    "alice",
	"sha256":     "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
	"shard":      "3",
	"template":   "web",
	"token":      "ci",
	"version":    "1",
	"volume":     "data",
}

const (
	exampleInstance = "01JGXQ4M8ZT5V2K7N3R9B6C1DW"
	// exampleETag fails when it is pasted, as it must where If-Match confirms that data may be lost.
	exampleETag  = `"1"`
	exampleFiles = `{"items": [
		{"kind": "template", "name": "api", "fields": {"driver": "process", "command": "@sample"}},
		{"kind": "group", "name": "api", "fields": {"template": "api", "minSize": 2, "maxSize": 4}}]}`
	exampleSuspension = `{"reason": "load test", "for": "2h"}`
)

var (
	ofVolume          = map[string]string{"group": "db"}
	ofConfirmedVolume = map[string]string{"group": "db", "If-Match": exampleETag}
	withRecoveryKey   = map[string]string{"Paceline-Recovery-Key": "RECOVERY-KEY"}
)

// examples has the examples by the ID of their operation. Each operation with a body has one.
var examples = map[string]example{
	"put-template":    {body: `{"driver": "process", "command": "@sample", "healthCheck": {"type": "http", "path": "/healthz"}}`},
	"patch-template":  {body: `{"environment": {"LOG_LEVEL": "debug"}}`},
	"delete-template": {params: map[string]string{"template": "old-web"}},

	"put-group":         {body: `{"template": "web", "minSize": 2, "maxSize": 6, "service": {"stickiness": {"strategy": "sticky"}}}`},
	"patch-group":       {body: `{"maxSize": 8}`},
	"deploy-group":      {body: `{"template": {"command": "@sample", "environment": {"LOG_LEVEL": "info"}}, "group": {"minSize": 2, "maxSize": 6}}`},
	"plan-deploy":       {body: `{"group": {"maxSize": 8}}`},
	"scale-group":       {body: `{"desired": 4, "reason": "sale"}`},
	"launch-instance":   {body: `{"environment": {"LOG_LEVEL": "debug"}}`},
	"start-maintenance": {body: `{"retryAfter": "10m"}`},
	"promote-group":     {body: `{"all": true}`},
	"start-run":         {body: `{"command": ["/bin/echo", "hello"], "timeout": "5m"}`},
	"retry-run":         {params: map[string]string{"group": "migrating"}},
	"accept-run":        {params: map[string]string{"group": "migrating"}},

	"put-policy":         {body: `{"metric": "cpu", "operator": "greater", "threshold": 70, "direction": "up", "adjustment": 2, "cooldown": "1m"}`},
	"patch-policy":       {body: `{"threshold": 80}`},
	"suspend-policy":     {body: exampleSuspension},
	"suspend-scaling":    {body: exampleSuspension},
	"suspend-autoscaler": {body: exampleSuspension},
	"push-metrics":       {body: `{"samples": [{"metric": "queue", "value": 120}]}`},
	"import-history":     {body: "t_seconds,cpu\n0,35\n60,50\n120,85\n180,60\n"},
	"run-backtest":       {body: `{"input": {"days": 1}}`},
	"advise-group":       {body: `{"input": {"days": 1}}`},

	"put-cron":   {body: `{"at": "0 3 * * *", "timeZone": "Europe/Berlin", "command": ["/bin/echo", "sweeping"]}`},
	"patch-cron": {body: `{"paused": true}`},

	"plan":  {body: exampleFiles},
	"apply": {body: exampleFiles},

	"send-heartbeat":   {body: `{"status": "pass", "output": "12 tasks in the queue"}`},
	"protect-instance": {body: `{"for": "30m"}`},
	"release-shards":   {body: `{"shards": [{"shard": 3, "epoch": 1}]}`},

	"put-keyspace":     {body: `{"owners": "web", "shards": 16, "releaseTimeout": "10s"}`},
	"patch-keyspace":   {body: `{"frozen": true}`},
	"plan-reshard":     {body: `{"shards": 20}`},
	"reshard-keyspace": {body: `{"shards": 20}`},
	"pin-shard":        {body: `{"instance": "` + exampleInstance + `"}`},
	"lookup-key":       {params: map[string]string{"key": "alice"}},
	"get-key-copies":   {params: map[string]string{"key": "alice"}},
	"put-key":          {body: `{"total": 42}`},
	"import-keys":      {body: `{"items": [{"keyBase64": "Ym9i", "base64": "NDI="}]}`},
	"run-job":          {body: `{"map": {"value": "/total"}, "reduce": "top"}`},
	"put-session-data": {body: `{"cart": ["book"]}`},

	"get-volume":         {params: ofVolume},
	"move-volume":        {params: ofVolume, body: `{"node": "n3"}`},
	"cancel-volume-move": {params: ofVolume},
	"skip-dump":          {params: ofVolume},
	"delete-volume":      {params: ofConfirmedVolume},
	"abandon-volume":     {params: ofConfirmedVolume},
	"adopt-volume":       {params: ofConfirmedVolume, body: `{"node": "n3"}`},
	"revert-volumes":     {params: ofConfirmedVolume, body: `{}`},

	"save-backup":           {body: `{"exclude": ["keyspace/orders"]}`},
	"confirm-backup":        {body: `{"createdAt": "2026-01-15T03:00:00Z", "volumeIds": ["5c1e0a7b93d24f68"]}`},
	"restore-backup":        {params: withRecoveryKey, file: "cluster.backup"},
	"drill-backup":          {params: withRecoveryKey, file: "cluster.backup"},
	"restore-snapshot":      {file: "state.snapshot"},
	"put-backup-schedule":   {body: `{"at": "0 3 * * *", "dir": "backups", "keep": 14}`},
	"patch-backup-schedule": {body: `{"keep": 30}`},

	"put-artifact":   {file: "app.tar.gz"},
	"put-secret":     {body: "correct horse battery staple"},
	"create-token":   {body: `{"name": "deploy-web", "role": "deployer", "groups": ["web"], "ttl": "720h"}`},
	"configure-acme": {body: `{"email": "ops@example.com"}`},
	"put-notifier":   {body: `{"urlSecret": "chat-url", "format": "slack", "minSeverity": "problem"}`},
	"patch-notifier": {body: `{"paused": true}`},

	"create-invitation":   {body: `{"uses": 2, "ttl": "1h"}`},
	"drain-node":          {body: `{"reason": "kernel upgrade"}`},
	"undrain-node":        {body: `{"reason": "upgrade finished"}`},
	"transfer-leadership": {body: `{"to": "n1"}`},
	"put-pool":            {body: `{"provider": "command", "max": 5, "resources": {"cpu": 4, "memoryMiB": 8192}}`},
	"patch-pool":          {body: `{"max": 8}`},
}
