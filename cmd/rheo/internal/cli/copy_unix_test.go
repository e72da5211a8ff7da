//go:build unix

package cli

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestCopyOnMySQL(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.MySQL(t)
	s := &shellOf{t: t, store: "root@unix(" + server.Socket() + ")/" + server.CreateDatabase(t)}
	s.ok("migrate")
	checkCopy(s)
}

func TestCopyOnMongo(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s, _ := newMongo(t)
	s.ok("migrate")
	checkCopy(s)
}
