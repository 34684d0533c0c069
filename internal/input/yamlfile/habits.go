package yamlfile

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// habits are fields of Docker Compose and Kubernetes, with what to write instead. A row
// applies to the objects that have the field beside: driver is a template's, minSize a group's.
var habits = []struct{ beside, names, remedy string }{
	{"driver", "env", "use environment, with lines such as NAME: value"},
	{"driver", "env_file envFile envFrom", "list the variables under environment or secrets; only commands read such a file, with --env-file"},
	{"driver", "ports port expose containerPort", "publish a port with service.listeners in the group; the program listens on $PORT, or on networking.containerPort"},
	{"driver", "replicas scale deploy", "set minSize, maxSize and desired in the group"},
	{"driver", "entrypoint", "use command and args"},
	{"driver", "livenessProbe readinessProbe startupProbe", "use healthCheck"},
	{"driver", "depends_on", "use links to get the address of another group"},
	{"driver", "cpus mem_limit memory cpu", "use resources.cpu and resources.memoryMiB"},
	{"driver", "volumeMounts", "use volumes"},
	{"driver", "imagePullSecrets", "use registrySecret"},
	{"driver", "build", "build it first, and name it in image or artifact"},
	{"driver", "restart restartPolicy", "remove it: a group replaces an instance that exits, unless the group has mayComplete"},
	{"memoryMiB", "limits requests reservations memory", "write cpu and memoryMiB directly under resources"},
	{"minSize", "replicas scale deploy", "use minSize, maxSize and desired"},
	{"minSize", "ports port expose", "use service.listeners, such as [{port: 8080}]"},
	{"minSize", "image command args resources volumes environment", "move it to the group's template"},
	{"minSize", "env env_file envFile envFrom", "use environment in the group's template"},
	{"minSize", "nodeSelector", "use nodeLabels"},
	{"minSize", "strategy", "use update"},
	{"at", "schedule", "use at"},
	{"at", "suspend", "use paused"},
}

// equivalentOf returns the remedy for a field that another tool has, or "".
func equivalentOf(key string, types map[string]reflect.Type) string {
	for _, h := range habits {
		if types[h.beside] != nil && slices.Contains(strings.Fields(h.names), key) {
			return h.remedy
		}
	}
	return ""
}

// explainUnknown returns what is wrong with the unknown field k of an object, if more can be said than that.
func explainUnknown(object *Value, k int, types map[string]reflect.Type) (cause, remedy string) {
	f := object.Fields[k]
	if k > 0 && isSplitNumber(object.Fields[k-1], f) {
		before := object.Fields[k-1]
		cause = fmt.Sprintf("is the rest of %s: %s, because a comma ends a value inside { }", shorten(before.Key), shorten(before.Value.Text+","+f.Key))
		return cause, "write a decimal point instead of a decimal comma, and no thousands separator"
	}
	return "is not a known field", equivalentOf(f.Key, types)
}

// isSplitNumber recognizes {cpu: 0,5}, which is cpu: 0 and a key 5 without a value.
func isSplitNumber(before, f Field) bool {
	_, isNumber := before.Value.Number()
	beginsWithDigit := strings.IndexAny(f.Key, "0123456789") == 0
	return isNumber && beginsWithDigit && f.Value.Kind == Null && f.Line == before.Value.Line
}
