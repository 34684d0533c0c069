package openapi

// Example is a request that works. The OpenAPI document and the API page show it, and a test sends it.
// An operation without a row in [Examples] has an example too: its path, filled in from [PathExamples].
type Example struct {
	// Params has the values of parameters by name, wherever they stand: path, query or header.
	// A header is there only if the operation requires it.
	Params map[string]string
	// Body is the text of the body. File names a file instead, for a body that nobody types.
	Body, File string
}

// PathExamples has a value for each parameter of a path.
var PathExamples = map[string]string{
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

// Examples has the examples by the ID of their operation. Each operation with a body has one.
var Examples = map[string]Example{
	"put-template":    {Body: `{"driver": "process", "command": "@sample", "healthCheck": {"type": "http", "path": "/healthz"}}`},
	"patch-template":  {Body: `{"environment": {"LOG_LEVEL": "debug"}}`},
	"delete-template": {Params: map[string]string{"template": "old-web"}},

	"put-group":       {Body: `{"template": "web", "minSize": 2, "maxSize": 6, "service": {"stickiness": {"strategy": "sticky"}}}`},
	"patch-group":     {Body: `{"maxSize": 8}`},
	"deploy-group":    {Body: `{"template": {"command": "@sample", "environment": {"LOG_LEVEL": "info"}}, "group": {"minSize": 2, "maxSize": 6}}`},
	"plan-deploy":     {Body: `{"group": {"maxSize": 8}}`},
	"scale-group":     {Body: `{"desired": 4, "reason": "sale"}`},
	"launch-instance": {Body: `{"environment": {"LOG_LEVEL": "debug"}}`},

	"launch-standalone-instance": {Body: `{"environment": {"LOG_LEVEL": "debug"}}`},

	"start-maintenance": {Body: `{"retryAfter": "10m"}`},
	"promote-group":     {Body: `{"all": true}`},
	"start-run":         {Body: `{"command": ["/bin/echo", "hello"], "timeout": "5m"}`},
	"retry-run":         {Params: map[string]string{"group": "migrating"}},
	"accept-run":        {Params: map[string]string{"group": "migrating"}},

	"put-policy":         {Body: `{"metric": "cpu", "operator": "greater", "threshold": 70, "direction": "up", "adjustment": 2, "cooldown": "1m"}`},
	"patch-policy":       {Body: `{"threshold": 80}`},
	"suspend-policy":     {Body: exampleSuspension},
	"suspend-scaling":    {Body: exampleSuspension},
	"suspend-autoscaler": {Body: exampleSuspension},
	"push-metrics":       {Body: `{"samples": [{"metric": "queue", "value": 120}]}`},
	"import-history":     {Body: "t_seconds,cpu\n0,35\n60,50\n120,85\n180,60\n"},
	"run-backtest":       {Body: `{"input": {"days": 1}}`},
	"advise-group":       {Body: `{"input": {"days": 1}}`},

	"put-cron":   {Body: `{"at": "0 3 * * *", "timeZone": "Europe/Berlin", "command": ["/bin/echo", "sweeping"]}`},
	"patch-cron": {Body: `{"paused": true}`},

	"plan":  {Body: exampleFiles},
	"apply": {Body: exampleFiles},

	"send-heartbeat":   {Body: `{"status": "pass", "output": "12 tasks in the queue"}`},
	"protect-instance": {Body: `{"for": "30m"}`},
	"release-shards":   {Body: `{"shards": [{"shard": 3, "epoch": 1}]}`},

	"put-keyspace":           {Body: `{"owners": "web", "shards": 16, "releaseTimeout": "10s"}`},
	"patch-keyspace":         {Body: `{"frozen": true}`},
	"plan-reshard":           {Body: `{"shards": 20}`},
	"reshard-keyspace":       {Body: `{"shards": 20}`},
	"pin-shard":              {Body: `{"instance": "` + exampleInstance + `"}`},
	"lookup-key":             {Params: map[string]string{"key": "alice"}},
	"get-key-copies":         {Params: map[string]string{"key": "alice"}},
	"list-durable-keys":      {Params: map[string]string{"keyspace": "auction-data"}},
	"get-durable-key":        {Params: map[string]string{"keyspace": "auction-data", "key": "alice"}},
	"put-key":                {Body: `{"total": 42}`},
	"list-durable-indexes":   {Params: map[string]string{"keyspace": "auction-data"}},
	"list-index-entries":     {Params: map[string]string{"keyspace": "auction-data", "index": "by-bidder"}},
	"count-index-entries":    {Params: map[string]string{"keyspace": "auction-data", "index": "by-bidder"}},
	"list-durable-turns":     {Params: map[string]string{"keyspace": "auction-data", "key": "alice"}},
	"save-durable-turn":      {Params: map[string]string{"keyspace": "auction-data", "key": "stock", "id": "cc00000000000003"}},
	"list-durable-backlogs":  {Params: map[string]string{"keyspace": "auction-data"}},
	"list-durable-tasks":     {Params: map[string]string{"keyspace": "auction-data", "key": "alice"}},
	"list-durable-messages":  {Params: map[string]string{"keyspace": "auction-data", "key": "alice"}},
	"export-durable-keys":    {Params: map[string]string{"keyspace": "auction-data"}},
	"change-durable-keys":    {Params: map[string]string{"keyspace": "auction-data"}, Body: `{"items": [{"key": "alice", "action": "set", "values": [{"name": "high", "json": "120"}]}]}`},
	"drop-durable-responses": {Params: map[string]string{"keyspace": "auction-data"}},
	"erase-durable-values":   {Params: map[string]string{"keyspace": "auction-data"}, Body: `{"keysBase64": ["YWxpY2U="]}`},
	"find-erased-keys":       {Params: map[string]string{"keyspace": "auction-data"}, Body: `{"keysBase64": ["YWxpY2U="]}`},
	"import-keys":            {Body: `{"items": [{"keyBase64": "Ym9i", "base64": "NDI="}]}`},
	"run-job":                {Body: `{"map": {"value": "/total"}, "reduce": "top"}`},
	"put-session-data":       {Body: `{"cart": ["book"]}`},
	"rank-durable-keys":      {Params: map[string]string{"keyspace": "auction-data"}},

	"send-to-durable-keys": {Params: map[string]string{"keyspace": "auction-data"}, Body: `{"keysBase64": ["YWxpY2U="], "path": "/lots/{key}/migrate", "id": "migration-2"}`},

	"get-volume":         {Params: ofVolume},
	"move-volume":        {Params: ofVolume, Body: `{"node": "n3"}`},
	"cancel-volume-move": {Params: ofVolume},
	"skip-dump":          {Params: ofVolume},
	"delete-volume":      {Params: ofConfirmedVolume},
	"abandon-volume":     {Params: ofConfirmedVolume},
	"adopt-volume":       {Params: ofConfirmedVolume, Body: `{"node": "n3"}`},
	"revert-volumes":     {Params: ofConfirmedVolume, Body: `{}`},

	"save-backup":           {Body: `{"exclude": ["keyspace/orders"]}`},
	"confirm-backup":        {Body: `{"createdAt": "2026-01-15T03:00:00Z", "volumeIds": ["5c1e0a7b93d24f68"]}`},
	"restore-backup":        {Params: withRecoveryKey, File: "cluster.backup"},
	"drill-backup":          {Params: withRecoveryKey, File: "cluster.backup"},
	"restore-snapshot":      {File: "state.snapshot"},
	"put-backup-schedule":   {Body: `{"at": "0 3 * * *", "dir": "backups", "keep": 14}`},
	"patch-backup-schedule": {Body: `{"keep": 30}`},

	"put-artifact":   {File: "app.tar.gz"},
	"put-secret":     {Body: "correct horse battery staple"},
	"create-token":   {Body: `{"name": "deploy-web", "role": "deployer", "groups": ["web"], "ttl": "720h"}`},
	"configure-acme": {Body: `{"email": "ops@example.com"}`},
	"put-notifier":   {Body: `{"urlSecret": "chat-url", "format": "slack", "minSeverity": "problem"}`},
	"patch-notifier": {Body: `{"paused": true}`},

	"create-invitation":   {Body: `{"uses": 2, "ttl": "1h"}`},
	"drain-node":          {Body: `{"reason": "kernel upgrade"}`},
	"undrain-node":        {Body: `{"reason": "upgrade finished"}`},
	"name-cluster":        {Body: `{"name": "production"}`},
	"set-recovery-key":    {Body: `{"publicKey": "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="}`},
	"transfer-leadership": {Body: `{"to": "n1"}`},
	"put-pool":            {Body: `{"provider": "command", "max": 5, "resources": {"cpu": 4, "memoryMiB": 8192}}`},
	"patch-pool":          {Body: `{"max": 8}`},
}
