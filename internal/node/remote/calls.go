package remote

import (
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/diagnosis"
	"github.com/pacelinehq/paceline/internal/node/conditions"
	"github.com/pacelinehq/paceline/routing/history"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// This file declares every call as call[request, response]. Nodes of different releases call each other,
// so a call's name and the encoding of its types never change.

// Calls about instances. A text request is the ID of an instance.
var (
	// callChecks returns an instance's last health checks. It times out before the browser gives up on the node that asks.
	callChecks = call[text, []client.CheckResult]{name: "checks", timeout: 2 * time.Second}
	// callOutput returns an instance's last lines. The timeout keeps a frozen node from holding up a deploy's report.
	callOutput = call[text, client.InstanceOutput]{name: "output", timeout: 3 * time.Second}
	// callLogs returns a part of an instance's log.
	callLogs = call[logsRequest, httpapi.LogChunk]{name: "logs"}
	// callHeartbeat delivers an instance's heartbeat to its node.
	callHeartbeat = call[beatRequest, client.HeartbeatTaken]{name: "heartbeat"}
	// callUsage returns the CPU and memory use of a node's instances, by ID. A frozen node delays a listing by the timeout.
	callUsage = call[none, map[string]client.ProcessUsage]{name: "instance-usage", timeout: time.Second}
	// callWitness has a node run the health check of an instance that runs on the leader.
	callWitness = call[witnessRequest, witnessResponse]{name: "ask"}
	// callConnect reports whether an instance's own node can connect to it.
	callConnect = call[text, bool]{name: "connect"}
	// callSuspects returns the unhealthy instances that the leader does not replace, each with the reason.
	callSuspects = call[none, map[string]string]{name: "doubts", timeout: 300 * time.Millisecond}
)

// Calls about load and traffic.
var (
	// callSamples returns a node's recent measurements, packed or as JSON, as the request specifies.
	callSamples = call[samplesRequest, []byte]{name: "samples"}
	// callDemand returns a proxy's requests of the last second, as packed samples.
	callDemand = call[struct{}, []byte]{name: "demand"}
	// callActivity returns a proxy's use of the instances of the named node, by ID.
	callActivity = call[string, map[string]instanceActivity]{name: "activity", timeout: time.Second}
	// callInFlight gets the IDs of draining instances, and returns the IDs that a proxy still uses.
	callInFlight = call[[]string, []string]{name: "in-flight"}
	// callTallies returns a proxy's measurements of canaries, by group.
	callTallies = call[none, map[string]*canary.Tally]{name: "tallies"}
	// callReadings returns a proxy's measurements of the versions that a plain deploy compares, by group.
	callReadings = call[none, map[string]*canary.Reading]{name: "readings"}
	// callTraffic returns the steps of a node's traffic history that follow the given step.
	callTraffic = call[int64, []history.Step]{name: "traffic"}
	// callTrafficDetails returns a node's latencies, failures and ejections.
	callTrafficDetails = call[detailsRequest, detailsResponse]{name: "traffic-details", timeout: trafficTimeout}
	// callAccessLog searches a node's access log. The timeout is enough to search a whole log.
	callAccessLog = call[accessLogRequest, []client.AccessRecord]{name: "access-log", timeout: 5 * time.Second}
)

// Calls about ports and certificates.
var (
	// callPorts returns, for each of some service ports, why a node cannot open it.
	callPorts = call[[]int, map[int]portUse]{name: "ports", timeout: portsTimeout}
	// callOwnPort returns the purpose for which a node itself uses a port, or "".
	callOwnPort = call[int, string]{name: "own-port", timeout: portsTimeout}
	// callBridgePorts returns the internal ports that a node has open on a bridge. It may run within callPorts,
	// so its timeout is shorter.
	callBridgePorts = call[bridgePorts, []int]{name: "bridge-ports", timeout: 400 * time.Millisecond}
	// callRedis returns the address of a node's Redis Cluster port, or "".
	callRedis = call[none, text]{name: "redis-address", timeout: 500 * time.Millisecond}
	// callCertificates gets host names, and returns a node's certificate and challenge for each.
	callCertificates = call[[]string, map[string]HostTLS]{name: "certificates"}
)

// Calls about images. Only nodes with a Docker engine serve them.
var (
	// callImage resolves a tag at its registry, and returns the image with its digest.
	callImage = call[text, text]{name: "image"}
	// callImageLogin is callImage for a registry that needs a login.
	callImageLogin = call[loginRequest, text]{name: "image-login"}
	// callImageLookup returns the image that a tag names in a node's engine.
	callImageLookup = call[string, docker.Stored]{name: "image-lookup"}
	// callImageKeep has a node tag a local image with its pin.
	callImageKeep = call[docker.Stored, done]{name: "image-keep"}
	// callImageVolumes returns an image's VOLUME paths.
	callImageVolumes = call[inspectRequest, []string]{name: "image-volumes"}
	// callImageCheck reports whether an image has a HEALTHCHECK.
	callImageCheck = call[inspectRequest, bool]{name: "image-check"}
)

// Calls about a node and its disk.
var (
	// callConditions gets the leader's applied index, and returns a node's conditions.
	callConditions = call[uint64, conditions.Report]{name: "conditions"}
	// callReport returns a node's report for a diagnosis.
	callReport = call[reportRequest, diagnosis.Report]{name: "diagnosis-report"}
	// callAcknowledge has a node stop reporting the changes that it has given up, and returns how many losses that ends.
	callAcknowledge = call[none, int]{name: "acknowledge-losses", timeout: 5 * time.Second}
	// callMetrics returns a node's metrics in Prometheus's text format.
	callMetrics = call[none, []byte]{name: "metrics", timeout: 5 * time.Second}
	// callVolumes lists the directories of volumes on a node's disk.
	callVolumes = call[none, client.NodeVolumes]{name: "volumes", timeout: 2 * time.Second}
	// callSyncVolumes has a node sync the volumes into which a dump was loaded.
	callSyncVolumes = call[syncRequest, done]{name: "sync-volumes"}
	// callAudit queries a node's audit trail. Package audit defines the format.
	callAudit = call[[]byte, []byte]{name: "audit"}
	// callHistory fetches a node's stored history of groups. Package scaling/history defines the format.
	callHistory = call[[]byte, []byte]{name: "group-history"}
)
