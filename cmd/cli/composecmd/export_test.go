package composecmd

var VariablesOf = variablesOf
