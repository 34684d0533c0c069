package remote

import (
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/history"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// This file declares every call as rpc.Call[request, response]. Nodes of different releases call each other,
// so a call's name and the encoding of its types never change.

// Calls about instances. An rpc.Text request is the ID of an instance.
var (
	// callChecks returns an instance's last health checks. It times out before the browser gives up on the node that asks.
	callChecks = rpc.Call[rpc.Text, []client.CheckResult]{Name: "checks", Timeout: 2 * time.Second}
	// callOutput returns an instance's last lines. The timeout keeps a frozen node from holding up a deploy's report.
	callOutput = rpc.Call[rpc.Text, client.InstanceOutput]{Name: "output", Timeout: 3 * time.Second}
	// callLogs returns a part of an instance's log.
	callLogs = rpc.Call[logsRequest, httpapi.LogChunk]{Name: "logs"}
	// callHeartbeat delivers an instance's heartbeat to its node.
	callHeartbeat = rpc.Call[beatRequest, client.HeartbeatTaken]{Name: "heartbeat"}
	// callUsage returns the CPU and memory use of a node's instances, by ID. A frozen node delays a listing by the timeout.
	callUsage = rpc.Call[rpc.None, map[string]client.ProcessUsage]{Name: "instance-usage", Timeout: time.Second}
	// callWitness has a node run the health check of an instance that runs on the leader.
	callWitness = rpc.Call[witnessRequest, witnessResponse]{Name: "ask"}
	// callConnect reports whether an instance's own node can connect to it.
	callConnect = rpc.Call[rpc.Text, bool]{Name: "connect"}
	// callSuspects returns the unhealthy instances that the leader does not replace, each with the reason.
	callSuspects = rpc.Call[rpc.None, map[string]string]{Name: "doubts", Timeout: 300 * time.Millisecond}
)

// Calls about load and traffic.
var (
	// callSamples returns a node's recent measurements, as packed samples.
	callSamples = rpc.Call[samplesRequest, []byte]{Name: "samples"}
	// callDemand returns a proxy's requests of the last second, as packed samples.
	callDemand = rpc.Call[struct{}, []byte]{Name: "demand"}
	// callActivity returns a proxy's use of the instances of the named node, by ID.
	callActivity = rpc.Call[string, map[string]instanceActivity]{Name: "activity", Timeout: time.Second}
	// callInFlight gets the IDs of draining instances, and returns the IDs that a proxy still uses.
	callInFlight = rpc.Call[[]string, []string]{Name: "in-flight"}
	// callTallies returns a proxy's measurements of canaries, by group.
	callTallies = rpc.Call[rpc.None, map[string]*canary.Tally]{Name: "tallies"}
	// callReadings returns a proxy's measurements of the versions that a plain deploy compares, by group.
	callReadings = rpc.Call[rpc.None, map[string]*canary.Reading]{Name: "readings"}
	// callShardRequests returns a proxy's recent requests for each shard of some keyspaces.
	callShardRequests = rpc.Call[shardRequestsRequest, shardRequestsResponse]{Name: "shard-requests", Timeout: time.Second}
	// callBusyKeys returns the busiest durable keys that a node leads.
	callBusyKeys = rpc.Call[durablekeys.LoadQuery, []durablekeys.KeyLoad]{Name: "busy-keys", Timeout: 2 * time.Second}
	// callTurns returns records from a node's history of turns, and callSavedTurn a failed turn's JSON.
	callTurns     = rpc.Call[durablekeys.TurnQuery, durablekeys.TurnRecords]{Name: "turn-history", Timeout: 2 * time.Second}
	callSavedTurn = rpc.Call[durablekeys.TurnQuery, durablekeys.SavedTurn]{Name: "saved-turn", Timeout: 5 * time.Second}
	// callTraffic returns the steps of a node's traffic history that follow the given step.
	callTraffic = rpc.Call[int64, []history.Step]{Name: "traffic"}
	// callTrafficDetails returns a node's latencies, failures and ejections.
	callTrafficDetails = rpc.Call[detailsRequest, detailsResponse]{Name: "traffic-details", Timeout: trafficTimeout}
	// callAccessLog searches a node's access log. The timeout is enough to search a whole log.
	callAccessLog = rpc.Call[accessLogRequest, []client.AccessRecord]{Name: "access-log", Timeout: 5 * time.Second}
)

// Calls about ports and certificates.
var (
	// callPorts returns, for each of some service ports, why a node cannot open it.
	callPorts = rpc.Call[[]int, map[int]portUse]{Name: "ports", Timeout: portsTimeout}
	// callOwnPort returns the purpose for which a node itself uses a port, or "".
	callOwnPort = rpc.Call[int, string]{Name: "own-port", Timeout: portsTimeout}
	// callBridgePorts returns the internal ports that a node has open on a bridge. It may run within callPorts,
	// so its timeout is shorter.
	callBridgePorts = rpc.Call[bridgePorts, []int]{Name: "bridge-ports", Timeout: 400 * time.Millisecond}
	// callCaller returns the ID of the node's instance that has opened a connection, or "". The connection waits meanwhile.
	callCaller = rpc.Call[callerRequest, rpc.Text]{Name: "caller", Timeout: 500 * time.Millisecond}
	// callRedis returns the address of a node's Redis Cluster port, or "".
	callRedis = rpc.Call[rpc.None, rpc.Text]{Name: "redis-address", Timeout: 500 * time.Millisecond}
	// callCertificates gets host names, and returns a node's certificate and challenge for each.
	callCertificates = rpc.Call[[]string, map[string]HostTLS]{Name: "certificates"}
)

// Calls about images. Only nodes with a Docker engine serve them.
var (
	// callImage resolves a tag at its registry, and returns the image with its digest.
	callImage = rpc.Call[rpc.Text, rpc.Text]{Name: "image"}
	// callImageLogin is callImage for a registry that needs a login.
	callImageLogin = rpc.Call[loginRequest, rpc.Text]{Name: "image-login"}
	// callImageLookup returns the image that a tag names in a node's engine.
	callImageLookup = rpc.Call[string, docker.Stored]{Name: "image-lookup"}
	// callImageKeep has a node tag a local image with its pin.
	callImageKeep = rpc.Call[docker.Stored, rpc.Done]{Name: "image-keep"}
	// callImageVolumes returns an image's VOLUME paths.
	callImageVolumes = rpc.Call[inspectRequest, []string]{Name: "image-volumes"}
	// callImageCheck reports whether an image has a HEALTHCHECK.
	callImageCheck = rpc.Call[inspectRequest, bool]{Name: "image-check"}
)

// Calls about a node and its disk.
var (
	// callConditions gets the leader's applied index, and returns a node's conditions.
	callConditions = rpc.Call[uint64, conditions.Report]{Name: "conditions"}
	// callReport returns a node's report for a diagnosis.
	callReport = rpc.Call[reportRequest, diagnosis.Report]{Name: "diagnosis-report"}
	// callAcknowledge has a node stop reporting the changes that it has given up, and returns how many losses that ends.
	callAcknowledge = rpc.Call[rpc.None, int]{Name: "acknowledge-losses", Timeout: 5 * time.Second}
	// callMetrics returns a node's metrics in Prometheus's text format.
	callMetrics = rpc.Call[rpc.None, []byte]{Name: "metrics", Timeout: 5 * time.Second}
	// callInterpreters returns, for each well-known interpreter, whether a node has it.
	callInterpreters = rpc.Call[rpc.None, map[string]bool]{Name: "interpreters", Timeout: 2 * time.Second}
	// callVolumes lists the directories of volumes on a node's disk.
	callVolumes = rpc.Call[rpc.None, client.NodeVolumes]{Name: "volumes", Timeout: 2 * time.Second}
	// callSyncVolumes has a node sync the volumes into which a dump was loaded.
	callSyncVolumes = rpc.Call[syncRequest, rpc.Done]{Name: "sync-volumes"}
	// callAudit queries a node's audit trail. Package audit defines the format.
	callAudit = rpc.Call[[]byte, []byte]{Name: "audit"}
	// callHistory fetches a node's stored history of groups. Package scaling/history defines the format.
	callHistory = rpc.Call[[]byte, []byte]{Name: "group-history"}
)
