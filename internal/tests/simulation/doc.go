// Package simulation generates incidents of a service from a seed, and plays them on the memory store in simulated
// time. It knows what really happens, so a test can compare that with what Rheo does and reports.
//
//	incident := simulation.Generate(seed)
//	result := simulation.Play(t, incident, simulation.Options{})
//
// [GenerateShort] draws incidents after which a group is compared with its [Incident.Twin].
//
// For the tests of alerts, [GenerateOperation] draws services of more shapes, and [Watch] returns the truth about them.
//
// A trouble makes some calls of the handler fail or take long. An event is healthy if no trouble has hit it, nor an
// earlier event that it must wait for.
//
// A seed fixes the incident and its events. The jitter of retries and the order of goroutines differ from run to run.
package simulation
