package frames

// FramesIn returns the streams of the frames in some pieces of a connection.
func FramesIn(pieces [][]byte) (streams []uint32) {
	var s frameScanner
	for _, piece := range pieces {
		s.scan(piece, func(f *frameHead) { streams = append(streams, f.stream()) })
	}
	return streams
}
