// Package retention plans how far to trim a stream, but removes nothing itself. Because the store checks every step
// again, a bad plan can waste space or time, but cannot lose events.
//
// An event is old once it is past MaxAge or MaxEvents, and open if a group has reached it but not finished it. A trim
// never removes an event that a group has not reached. To trim past an open event, the store has to retain a copy of
// it, so a trim does that only where at least nine in ten old events are finished:
//
//	o = open, . = finished    o.........o...............oooo.oooooo.oo
//	                          └─ removed, with 2 copies ┘└─ a backlog, which stays in the log
//
// This way, one paused customer does not keep everyone else's events in the log, and a rate-limited backlog is not
// copied.
package retention
