package httpapi

// RouteInfo describes a route.
//
// Deprecated: Read /openapi.json.
type RouteInfo struct {
	ID, Method, Path string
	Access           Access
	// Data is "read" or "write" for a route to the data of a keyspace.
	Data string
}

// Routes lists every route of the API.
//
// Deprecated: Read /openapi.json.
func Routes() []RouteInfo {
	var list []RouteInfo
	for _, r := range unservedTopics().routes() {
		list = append(list, RouteInfo{r.ID, r.Method, r.Path, r.Access, string(r.Data)})
	}
	return list
}
