// Package resumer ends a pause of processes and containers on time, even if the node that began it is killed or frozen.
//
// A resumer is a process of the node's own binary. The node starts it before a pause, and names each process and
// container to it before pausing that. The resumer resumes them at the deadline, and again when its input ends.
package resumer
