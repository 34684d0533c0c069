package proxy

// paceline_proxy_looks_total is the deprecated name of paceline_proxy_node_probes_total.
var descLooks = desc("looks_total", "Deprecated: use paceline_proxy_node_probes_total.", "found")

// looksFound has its label value for each [probeResult].
var looksFound = [len(probeResults)]string{"answer", "refusal", "mute", "silence"}
