// Package retention decides how far a trim goes. It removes nothing itself. The store checks each step again, so a
// wrong plan costs space or time, and loses no event.
//
// An event is old if MaxAge or MaxEvents no longer allows it, and open if a group has begun and not finished it. A trim
// never passes an event that a group has not reached. It passes an open event only where at least nine in ten old
// events are finished, because the store must then keep a copy of it.
//
//	o = open, . = finished    o.........o...............oooo.oooooo.oo
//	                          └─ removed, with 2 copies ┘└─ a backlog, which stays in the log
//
// So one paused customer does not keep the events of all others, and a backlog under a rate is not copied.
package retention
