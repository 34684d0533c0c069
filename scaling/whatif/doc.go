// Package whatif answers questions about a group's recorded load: how other
// settings would have done ([Backtest]), which ones did best ([Advise]), and what
// scaling has saved ([Cost]). The API and the offline command line share it.
package whatif
