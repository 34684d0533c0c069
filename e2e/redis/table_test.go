package redis_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// client is software that speaks to Redis, and what its users do with it.
type client struct {
	name     string
	program  string // in uses/; it takes the id of a use
	packages string // of Debian
	uses     []use
}

type use struct {
	id, title string
	run       func(t *testing.T, s server) // in place of the program

	// For a use that cannot work: what Paceline lacks, and a pattern for the error that the user sees.
	needs, failure string
}

var clients = []client{
	{"redis-py 4.3", "use_redis.py", "python3-redis", []use{
		{id: "strings", title: "get, set, scan"},
		{id: "lock", title: "`Lock`"},
		{id: "plain_pipeline", title: "`pipeline(transaction=False)`"},
		{id: "pipeline", title: "`pipeline()`"},
		{id: "transaction", title: "`transaction()` with `WATCH`"},
		{id: "database", title: "`db=1`"},
		{id: "cluster", title: "`RedisCluster`"},
		{id: "cluster_publish", title: "its `publish` and `subscribe`"},
	}},
	{"django-redis 5.2", "use_django.py", "python3-django-redis", []use{
		{id: "cache", title: "cache with `incr`, `lock`, `clear`"},
		{id: "delete_pattern", title: "`delete_pattern`"},
		{id: "sessions", title: "sessions"},
		{id: "set_many", title: "`set_many`"},
		{id: "database", title: "a location that ends in `/1`"},
	}},
	{"Flask-Session 0.3", "use_flask.py", "python3-redis python3-flask-session", []use{{id: "session", title: "sessions"}}},
	{"Flask-Caching 2.0", "use_flask.py", "python3-redis python3-flask-caching", []use{{id: "caching", title: "`memoize`, `clear`"}}},
	{"limits 2.8", "use_limits.py", "python3-redis python3-limits", []use{
		{id: "fixed_window", title: "fixed window"},
		{id: "moving_window", title: "moving window", needs: "lists", failure: "ResponseError: Unknown Redis command .* 'lindex'"},
		{id: "reset", title: "`reset()`", needs: "`KEYS` in a script", failure: "ResponseError: Unknown Redis command .* 'keys'"},
	}},
	{"RQ 1.13", "use_rq.py", "python3-rq", []use{
		{id: "job", title: "jobs", needs: "lists, hashes, sets", failure: "ResponseError: .*unknown command 'SADD'"},
	}},
	{"Celery 5.2", "use_celery.py", "python3-redis python3-celery", []use{
		{id: "broker", title: "broker", needs: "lists, sets", failure: "OperationalError: .*unknown command"},
		{id: "results", title: "result backend"},
	}},
	{"channels-redis 4.0", "use_channels.py", "python3-channels-redis", []use{
		{id: "core", title: "`RedisChannelLayer`", needs: "sorted sets", failure: "ResponseError: unknown command 'ZADD'"},
		{id: "pubsub", title: "`RedisPubSubChannelLayer`"},
	}},
	{"python-socketio 5.7", "use_socketio.py", "python3-redis python3-socketio python3-requests python3-werkzeug", []use{
		{id: "broadcast", title: "`RedisManager`"},
	}},
	{"node-redis 4.5", "use_node.cjs", "nodejs node-redis", []use{
		{id: "strings", title: "get, set, scan"},
		{id: "multi", title: "`multi()`"},
		{id: "hash", title: "`hSet`", needs: "hashes", failure: "unknown command 'HSET'"},
		{id: "subscribe", title: "`subscribe`"},
	}},
	{"phpredis 5.3", "use_php.php", "php-cli php-redis", []use{
		{id: "sessions", title: "sessions"},
		{id: "locked_sessions", title: "sessions with locking"},
		{id: "multi", title: "`multi()`"},
	}},
	{"Symfony 5.4", "use_php.php", "php-cli php-redis php-symfony-cache php-symfony-lock", []use{
		{id: "symfony_cache", title: "Cache"},
		{id: "symfony_lock", title: "Lock", needs: "sorted sets", failure: "Unknown Redis command .* 'zremrangebyscore'"},
	}},
	{"redis-rb 4.8", "use_ruby.rb", "ruby ruby-redis", []use{
		{id: "strings", title: "get, set, `pipelined`"},
		{id: "multi", title: "`multi`"},
	}},
	{"Rails 6.1", "use_ruby.rb", "ruby ruby-redis ruby-activesupport ruby-actioncable", []use{
		{id: "rails_cache", title: "cache store"},
		{id: "action_cable", title: "Action Cable"},
	}},
	{"Rack::Attack 6.6", "use_ruby.rb", "ruby ruby-redis ruby-activesupport ruby-rack-attack", []use{{id: "rack_attack", title: "throttling"}}},
	{"Sidekiq 6.4", "use_ruby.rb", "ruby ruby-sidekiq", []use{
		{id: "sidekiq", title: "jobs", needs: "lists, hashes, sets", failure: "(?i)unknown command 'sadd'"},
	}},
	{name: "go-redis 9", uses: []use{
		{id: "strings", title: "get, set, scan", run: useGoRedis},
		{id: "cluster", title: "`ClusterClient`", run: useClusterClient},
		{id: "transaction", title: "`TxPipelined`", run: useTxPipelined},
	}},
	{name: "redsync 4", uses: []use{{id: "lock", title: "locks", run: useRedsync}}},
	{name: "redislock 0.10", uses: []use{{id: "lock", title: "locks", run: useRedislock}}},
	{name: "redis_rate 10", uses: []use{{id: "limit", title: "rate limits", run: useRedisRate}}},
	{name: "ulule/limiter 3", uses: []use{{id: "limit", title: "rate limits", run: useLimiter}}},
}

// TestManualHasTheTable compares the manual with the results that TestUses demands.
func TestManualHasTheTable(t *testing.T) {
	var rows strings.Builder
	total, working := 0, 0
	for _, c := range clients {
		var works, fails []string
		for _, u := range c.uses {
			if u.needs == "" {
				works = append(works, u.title)
			} else {
				fails = append(fails, fmt.Sprintf("%s (%s)", u.title, u.needs))
			}
		}

		total += len(c.uses)
		working += len(works)
		fmt.Fprintf(&rows, "| %s | %s | %s |\n", c.name, strings.Join(works, "; "), strings.Join(fails, "; "))
	}

	want := fmt.Sprintf("%d of these %d uses work.\n\n| software | works | fails (needs) |\n|---|---|---|\n%s\n", working, total, &rows)
	if !strings.Contains(readFile(t, "../../docs/reference/redis.md"), want) {
		t.Errorf("docs/reference/redis.md must contain:\n%s", want)
	}
}

func TestAllPackagesAreInstalledInCI(t *testing.T) {
	listed := strings.Fields(readFile(t, "packages.txt"))
	for _, c := range clients {
		for name := range strings.FieldsSeq(c.packages) {
			if !slices.Contains(listed, name) {
				t.Errorf("packages.txt lacks %s", name)
			}
		}
	}
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
