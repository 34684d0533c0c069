package imagelayer

// ReadAll is [Check] and [Describe] with another allowance.
var ReadAll = readAll
