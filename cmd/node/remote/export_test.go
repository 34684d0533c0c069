package remote

// These convert a proxy's step for a diagnosis.
var SampleOf, AddUnserved = sampleOf, addUnserved
