package scaling

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"
)

// A packed sample is its value and its time, 8 bytes each, and then its node, group,
// instance and metric, each after its length. A list begins with the number of samples.
const (
	packedNumbers = 16
	minPacked     = packedNumbers + 4
)

var errPackedSamples = errors.New("cannot decode samples")

func (m *MetricSample) names() [4]*string {
	return [...]*string{&m.Node, &m.Group, &m.Instance, &m.Metric}
}

// PackSamples encodes samples for the leader, which would spend most of a round on decoding their JSON.
func PackSamples(list []MetricSample) []byte {
	out := binary.AppendUvarint(nil, uint64(len(list)))
	for k := range list {
		out = binary.BigEndian.AppendUint64(out, math.Float64bits(list[k].Value))
		out = binary.BigEndian.AppendUint64(out, uint64(list[k].At.UnixNano()))
		for _, name := range list[k].names() {
			out = append(binary.AppendUvarint(out, uint64(len(*name))), *name...)
		}
	}
	return out
}

// UnpackSamples appends what [PackSamples] has encoded to a list; nothing after an error.
func UnpackSamples(to []MetricSample, data []byte) ([]MetricSample, error) {
	count, at := binary.Uvarint(data)
	if at <= 0 || count > uint64(len(data)/minPacked) {
		return to, errPackedSamples
	}
	out, text := slices.Grow(to, int(count)), string(data) // all names share one allocation
	for range count {
		if len(data)-at < minPacked {
			return to, errPackedSamples
		}
		out = append(out, MetricSample{
			Value: math.Float64frombits(binary.BigEndian.Uint64(data[at:])), At: time.Unix(0, int64(binary.BigEndian.Uint64(data[at+8:]))),
		})
		at += packedNumbers
		for _, name := range out[len(out)-1].names() {
			length, n := binary.Uvarint(data[at:])
			if at += n; n <= 0 || length > uint64(len(data)-at) {
				return to, errPackedSamples
			}
			*name, at = text[at:at+int(length)], at+int(length)
		}
	}
	return out, nil
}
