// Package simulation generates incidents in a service from a seed, and plays them on the memory store in simulated
// time. Because it knows what really happened, a test can compare that with what Rheo does and reports.
//
//	incident := simulation.Generate(seed)
//	result := simulation.Play(t, incident, simulation.Options{})
//
// [GenerateShort] generates brief incidents, after which a group should behave like its undisturbed [Incident.Twin].
//
// [GenerateWorkload] generates services in which nothing is wrong, to compare a group with a plain worker pool.
//
// For testing alerts, [GenerateOperation] generates a wider range of services, and [Watch] returns the ground truth
// about them.
//
// A [Trouble] makes some handler calls fail or run slowly. An event is healthy if no trouble affects it or any earlier
// event that it must wait for.
//
// A seed fixes the incident and its events, but retry jitter and goroutine scheduling still vary between runs.
package simulation
