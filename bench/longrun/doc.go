// Package longrun measures what a small shop costs its PostgreSQL server over a long run, with Rheo or with River. It
// has only benchmarks.
//
// The shop places orders at random times, each in its own transaction. Three simulated processes run two groups, or two
// queues for River: one writes an invoice in a transaction, and the other takes 20 ms to send a mail and fails once for
// one order in a hundred. Both systems remove finished work after a minute. Meanwhile, the shop runs a query of its own
// 50 times per second, and a transaction keeps a snapshot open for part of the run, as pg_dump does.
//
// Each benchmark starts its own server, prints a line per interval, and draws longrun.svg from all the runs in the
// folder given by -results:
//
//	GOWORK=off go test ./longrun -run '^$' -bench . -benchtime 1x -timeout 0 -results /tmp/longrun
//
// To find out which statements get more expensive while the snapshot is open, add -profile, and turn on more of Rheo's
// features with -with.
package longrun
