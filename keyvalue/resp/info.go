package resp

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// usageTimeout is how long INFO waits for other nodes. Some clients send it on each new connection.
const usageTimeout = 500 * time.Millisecond

// infoSections have only what is measured. A field of Redis that has no meaning here is left out, not set to 0.
var infoSections = []struct {
	title string
	write func(r *infoReport)
}{
	{"Server", (*infoReport).server},
	{"Clients", (*infoReport).clients},
	{"Memory", (*infoReport).memory},
	{"Persistence", func(r *infoReport) { r.field("loading", 0) }},
	{"Stats", (*infoReport).stats},
	{"Replication", func(r *infoReport) { r.field("role", "master") }},
	{"Cluster", (*infoReport).cluster},
	{"Keyspace", (*infoReport).databases},
}

// infoReport is the response to INFO while it is written.
type infoReport struct {
	client *client
	text   strings.Builder
	// usage returns that of the connection's keyspace, or nil. It asks the other nodes once, and only if a section needs it.
	usage func() *store.Usage
}

// info is INFO [section …].
func info(c *client, ctx context.Context, args [][]byte) {
	wanted := map[string]bool{}
	for _, name := range args[1:] {
		wanted[strings.ToLower(string(name))] = true
	}
	wantsAll := len(wanted) == 0 || wanted["all"] || wanted["default"] || wanted["everything"]

	r := &infoReport{client: c, usage: sync.OnceValue(func() *store.Usage { return c.keyspaceUsage(ctx) })}
	for _, section := range infoSections {
		if !wantsAll && !wanted[strings.ToLower(section.title)] {
			continue
		}

		if r.text.Len() > 0 {
			r.text.WriteString("\r\n")
		}
		r.text.WriteString("# " + section.title + "\r\n")
		section.write(r)
	}
	c.verbatim(r.text.String())
}

// keyspaceUsage returns nil if the keyspace does not exist, cannot be measured, or is not the client's to read.
func (c *client) keyspaceUsage(ctx context.Context) *store.Usage {
	if !c.rights.MayUseData(c.keyspace, false) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()

	usage, err := c.s.cfg.Store.Usage(ctx, c.keyspace)
	if err != nil {
		return nil
	}
	return &usage
}

func (r *infoReport) field(name string, value any) {
	fmt.Fprintf(&r.text, "%s:%v\r\n", name, value)
}

func (r *infoReport) server() {
	s := r.client.s
	mode := "standalone"
	if s.cfg.Redirects {
		mode = "cluster"
	}
	uptime := time.Since(s.started)

	r.field("redis_version", redisVersion)
	r.field("redis_mode", mode)
	r.field("server_name", "paceline")
	r.field("paceline_node", s.cfg.Node)
	r.field("process_id", os.Getpid())
	r.field("uptime_in_seconds", int64(uptime/time.Second))
	r.field("uptime_in_days", int64(uptime/(24*time.Hour)))
}

func (r *infoReport) clients() {
	s := r.client.s
	s.mu.Lock()
	defer s.mu.Unlock()

	r.field("connected_clients", len(s.conns))
	r.field("maxclients", s.cfg.MaxClients)
}

func (r *infoReport) memory() {
	usage := r.usage()
	if usage == nil {
		return
	}

	r.field("used_memory", usage.Bytes)
	r.field("used_memory_human", humanBytes(usage.Bytes))
	r.field("maxmemory", usage.Limit)
	r.field("maxmemory_human", humanBytes(usage.Limit))
	r.field("maxmemory_policy", usage.Eviction)
	r.field("paceline_silent_nodes", len(usage.Silent))
}

// humanBytes writes a size as Redis does.
func humanBytes(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%dB", n)
	}

	size, units := float64(n)/1024, "KMGTP"
	for size >= 1024 && len(units) > 1 {
		size, units = size/1024, units[1:]
	}
	return fmt.Sprintf("%.2f%c", size, units[0])
}

func (r *infoReport) stats() {
	r.field("total_connections_received", r.client.s.clients.Load())
	r.field("total_commands_processed", sumCounters(r.client.s.seen))

	if usage := r.usage(); usage != nil {
		r.field("evicted_keys", usage.Evicted)
	}
}

func sumCounters(counters prometheus.Collector) (sum int64) {
	metrics := make(chan prometheus.Metric)
	go func() {
		defer close(metrics)
		counters.Collect(metrics)
	}()

	for metric := range metrics {
		var value dto.Metric
		if metric.Write(&value) == nil {
			sum += int64(value.GetCounter().GetValue())
		}
	}
	return sum
}

func (r *infoReport) cluster() {
	enabled := 0
	if r.client.s.cfg.Redirects {
		enabled = 1
	}
	r.field("cluster_enabled", enabled)
}

// databases lists those that the client may select, and that have keys. For all but the
// selected one, it uses the reports that the node has, instead of asking for each.
func (r *infoReport) databases() {
	c := r.client
	keyspaces := map[int]string{0: c.home}
	for name, k := range c.s.cfg.Cluster.State().Keyspaces.All() {
		if number := k.DatabaseNumber(); number != 0 {
			keyspaces[number] = name
		}
	}

	recent := c.s.cfg.Store.RecentUsage()
	for _, number := range slices.Sorted(maps.Keys(keyspaces)) {
		name := keyspaces[number]
		usage := recent[name]
		if name == c.keyspace && r.usage() != nil {
			usage = *r.usage()
		}

		if usage.Keys > 0 && c.rights.MayUseData(name, false) {
			r.field(fmt.Sprint("db", number), fmt.Sprintf("keys=%d,expires=%d", usage.Keys, usage.Expiring))
		}
	}
}

// role says that the node accepts writes. It has no replication offset, and no replicas that a client could use.
func role(c *client, _ context.Context, _ [][]byte) {
	c.out = redcon.AppendArray(c.out, 3)
	c.out = redcon.AppendBulkString(c.out, "master")
	c.out = redcon.AppendInt(c.out, 0)
	c.out = redcon.AppendArray(c.out, 0)
}
