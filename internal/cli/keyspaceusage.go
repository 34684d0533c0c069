package cli

import (
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

var memoryColumn = column[client.ShardNode]{title: "MEMORY", cell: func(n *client.ShardNode) string {
	if n.MemoryLimitBytes == 0 {
		return limitText(n.MemoryBytes)
	}
	return shareText(n.MemoryBytes, n.MemoryLimitBytes)
}}

// limitText is a size, or a dash for none.
func limitText(bytes int64) string {
	if bytes == 0 {
		return "-"
	}
	return format.Bytes(bytes)
}

func shareText(bytes, limit int64) string {
	return fmt.Sprintf("%s of %s (%d%%)", format.Bytes(bytes), format.Bytes(limit), bytes*100/limit)
}

// usageText is a line such as "20 keys, 1.0 MiB of 2.0 MiB (50%) quota; 3 writes refused".
func usageText(u *client.KeyspaceUsage) string {
	memory := format.Bytes(u.Bytes)
	cause := "for lack of memory"
	if u.QuotaBytes > 0 {
		memory = shareText(u.Bytes, u.QuotaBytes) + " quota"
		cause = "at the quota or a node's memory limit" // one counter has both
	}

	parts := []string{format.Count(int(u.Keys), "key") + ", " + memory}
	if u.Eviction != fsm.NoEviction {
		parts = append(parts, fmt.Sprintf("%s evicted (%s)", format.Count(int(u.Evicted), "key"), u.Eviction))
	}
	if u.Refused > 0 {
		parts = append(parts, format.Count(int(u.Refused), "write")+" refused "+cause)
	}
	if len(u.Silent) > 0 {
		parts = append(parts, "not counted: shards led by "+strings.Join(u.Silent, ", "))
	}
	return strings.Join(parts, "; ")
}
