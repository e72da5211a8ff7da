//go:build unix

package cli

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestMySQLURL checks that a wrong URL is reported at once, without the password.
func TestMySQLURL(t *testing.T) {
	t.Parallel()
	for store, test := range map[string]struct {
		code int
		want string
	}{
		"mysql://u:s3cret@127.0.0.1:1/db":       {exitFailed, "cannot reach MySQL"},
		"mysql://u:s3cret@h":                    {exitUsage, "mysql://USER:PASSWORD@HOST:PORT/DATABASE"},
		"mysql://u:s3cret@tcp(127.0.0.1:1)/db":  {exitFailed, "cannot reach MySQL"},
		"u:s3cret@tcp(127.0.0.1:1)/db":          {exitFailed, "cannot reach MySQL"},
		"mysql://u:s3cret#more@h/db":            {exitUsage, "not a valid URL"},
		"mysql://u:s3cret@h/db?timeout=soon":    {exitUsage, "soon"},
		"mysql://u:s3cret@h/db?rheo_prefx=x":    {exitUsage, "rheo_prefx"},
		"mysql://u:s3cret@h/db?rheo_prefix=a-b": {exitFailed, "lowercase"},
	} {
		(&shellOf{t: t, store: store}).refused(test.code, test.want, "migrate")
	}
}

// TestMySQL applies the printed schema with the server's own client, and then works as a user who may only read and write rows.
func TestMySQL(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.MySQL(t)
	database := server.CreateDatabase(t)
	root := &shellOf{t: t, store: "mysql://root@/" + database + "?rheo_prefix=my_&socket=" + server.Socket()}
	root.refused(exitFailed, "migrate", "stream", "create", "n")
	_, err := server.RunSQL(t.Context(), "USE "+database+";\n"+root.ok("migrate", "--print")+
		"CREATE USER IF NOT EXISTS app@'%' IDENTIFIED BY 'p@ss/word'; GRANT SELECT, INSERT, UPDATE, DELETE ON "+database+".* TO app@'%'")
	if err != nil {
		t.Fatal(err)
	}
	s := &shellOf{t: t, store: "mysql://app:p%40ss%2Fword@" + server.Address() + "/" + database + "?rheo_prefix=my_"}
	s.ok("migrate")
	s.ok("stream", "create", "n", "--partitions", "8")
	s.ok("group", "create", "n", "g")
	s.stdin = `{"x":1}` + "\n" + `{"x":2}`
	s.ok("append", "n")
	contains(t, s.ok("consume", "n", "g", "--until-empty"), `{"x":1}`, `{"x":2}`)
	contains(t, root.ok("lag", "n", "g", "--json"), `"lag":0`, `"unfinished":0`)
}
