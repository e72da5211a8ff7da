// Package testhook gives the tests in internal/tests/consumertest access to the internals of package rheo, which
// assigns these variables.
package testhook

// SimulateProcess makes a *rheo.Client behave as if it were in a separate process. The parameter is untyped because
// rheo imports this package.
var SimulateProcess func(client any)
