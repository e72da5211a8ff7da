package testservers

import (
	"sync"
	"testing"
)

// PostgresTemplate gives each test a copy of a prepared database on the shared server, which is cheaper than running
// the migrations.
type PostgresTemplate struct {
	// Prepare fills an empty database. It must close its connections before returning.
	Prepare func(tb testing.TB, url string)

	mu   sync.Mutex
	name string // empty until Prepare has succeeded
}

// Database creates a prepared database for the test, and returns its URL.
func (p *PostgresTemplate) Database(tb testing.TB) string {
	tb.Helper()
	c := Postgres(tb)
	if c.given != nil { // on an external server, the template would be dropped after the first test
		url := c.Database(tb)
		p.Prepare(tb, url)
		return url
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.name == "" {
		name := c.createDatabase(tb, "template1")
		p.Prepare(tb, c.URL(name))
		p.name = name
	}
	return c.URL(c.createDatabase(tb, p.name))
}
