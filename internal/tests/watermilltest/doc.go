// Package watermilltest runs Watermill's own test suite against rheowatermill on every store. It is a separate module,
// so that the adapter doesn't depend on the database drivers.
package watermilltest
