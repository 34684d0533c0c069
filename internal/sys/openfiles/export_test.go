package openfiles

// FullestOnOldKernel is [Meter.Fullest] for a directory that stands for /proc, and does not report counts.
func (m *Meter) FullestOnOldKernel(proc string, pids ...int) Use {
	return m.fullest(proc, pids, func(string) int64 { return 0 })
}
