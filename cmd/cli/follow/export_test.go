package follow

// CompareMeasurements is the line of figures of a canary or a watch.
var CompareMeasurements = compareMeasurements
