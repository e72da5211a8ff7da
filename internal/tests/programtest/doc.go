// Package programtest checks that Rheo doesn't punish correct programs. Each program bills a few orders in a way that
// users do, with the public API only, and is played through each of the ordinary troubles: none, a failure, an outage,
// a deadlock, a restart and a deploy. One check applies to every case:
//
//   - Every event is handled in the end, and none becomes a dead letter.
//   - Each transactional effect happens exactly once, and each other effect at least once.
//   - Without trouble, Rheo logs no warning.
//
// The ordinary tier plays each trouble on only one of a program's databases, and the long tier on all of them.
//
// If a case fails, fix Rheo rather than the program. "make programs AT=commit" plays the same cases against an earlier
// commit, which tells you whether the failure is a regression. CONTRIBUTING.md shows how to add a program.
package programtest
