package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

var (
	tasksRunning = prometheus.NewDesc("paceline_tasks_running", "Tasks of durable keys that this node is running.", []string{"group"}, nil)
	tasksFailing = prometheus.NewDesc("paceline_tasks_failing",
		"Tasks and results that keep failing at this node, or wait for a version that handles tasks, up to 1,000 of each kind.", []string{"group", "kind"}, nil)
	tasksDelay = prometheus.NewDesc("paceline_tasks_delay_seconds",
		"For how long the oldest task or result has been due that this node has not sent yet.", []string{"group", "kind"}, nil)
)

// troubledTasks returns, by group, what `status` needs to know of the tasks and results at this node.
func (n *Node) troubledTasks() map[string]diagnosis.Tasks {
	byGroup := map[string]diagnosis.Tasks{}
	for topic, r := range n.schedulerReports() {
		isTask := topic.Kind == durablekeys.KindTask
		if (!isTask && topic.Kind != durablekeys.KindResult) || (r.Failing == 0 && r.Late == 0) {
			continue
		}

		t := byGroup[topic.Group]
		t.Failing += r.Failing - r.Unhandled
		t.Unhandled += r.Unhandled
		for _, example := range r.Examples {
			t.Keys = append(t.Keys, []byte(example.Key))
		}
		if isTask {
			t.Late = r.Late
		}
		byGroup[topic.Group] = t
	}
	return byGroup
}
