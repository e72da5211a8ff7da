// Package longrun measures what a small shop costs its PostgreSQL server over a long run, with Rheo or with River. It
// has only benchmarks, and docs/benchmarks.md describes their workload.
//
// Each benchmark starts its own server, prints a line per interval, and draws longrun.svg from all the runs in the
// folder given by -results:
//
//	GOWORK=off go test ./longrun -run '^$' -bench . -benchtime 1x -timeout 0 -results /tmp/longrun
//
// To find out which statements get more expensive while the snapshot is open, add -profile, and turn on more of Rheo's
// features with -with.
package longrun
