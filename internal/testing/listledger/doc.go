// Package listledger makes bookings in a group with turns, lists them through an index, and checks every page and count.
// The simulation and the end-to-end tests share it, and each supplies a [Service].
//
// One client changes a booking, one change after the other. A change is settled once its response has arrived, or a page
// has shown it. A page must show each booking as one of its changes has left it: the last one that was settled before the
// page began, or a later one that was not refused. So a list lacks nothing that has responded, repeats nothing within a
// page, and has nothing that was refused, replaced, erased or never committed. Each page is checked alone, because an entry
// that moves between two pages may appear twice or never.
//
// The ledger's own tests plant each violation, and the simulation plants bugs around real nodes.
package listledger
