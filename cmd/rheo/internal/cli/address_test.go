package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestConnectionStrings(t *testing.T) {
	t.Parallel()
	for _, address := range []string{
		"host=db port=6 user=app password='p w' dbname=shop rheo_prefix=x_",
		" POSTGRES://app:p%20w@db:6/shop?rheo_prefix=x_\r\n",
		`"postgresql://db:6,other:7/shop?user=app&password=p%20w&rheo_prefix=x_"`,
	} {
		config, options, err := parsePostgresURL(parseAddress(address))
		if err != nil {
			t.Fatalf("%q: %v", address, err)
		}
		c := config.ConnConfig
		if c.Host != "db" || c.Port != 6 || c.User != "app" || c.Password != "p w" || c.Database != "shop" || options.Prefix != "x_" || len(c.RuntimeParams) != 1 {
			t.Errorf("%q: %+v", address, c)
		}
	}
	for _, address := range []string{
		"app:p@/w@tcp(db:6)/shop?rheo_prefix=x_&loc=Europe%2FBerlin", "mysql://app:p@/w@tcp(db:6)/shop?rheo_prefix=x_", "mariadb://app:p%40%2Fw@db:6/shop?rheo_prefix=x_",
	} {
		c, options, err := parseMySQLURL(parseAddress(address))
		if err != nil || c.Addr != "db:6" || c.User != "app" || c.Passwd != "p@/w" || c.DBName != "shop" || options.Prefix != "x_" {
			t.Errorf("%q: %+v, %v", address, c, err)
		}
	}
	socket := filepath.Join(t.TempDir(), "none")
	for store, want := range map[string]string{"u:s3cret@unix(" + socket + ")/d": "cannot reach MySQL", "unix://u:s3cret@" + socket: "cannot reach Redis"} {
		(&shellOf{t: t, store: store}).refused(exitFailed, want, "stream", "list")
	}
}

func TestLocalAddresses(t *testing.T) {
	t.Chdir(t.TempDir())
	for first, others := range map[string][]string{
		"sqlite://shop.db": {"sqlite:shop.db?_pragma=busy_timeout(5000)", "shop.db", "file:shop.db?cache=private", "sqlite3://shop.db\n", "sqlite:file:shop.db"},
		"file://data":      {"file:data", "FILE:./data\r\n"},
	} {
		(&shellOf{t: t, store: first}).ok("stream", "create", "n")
		for _, store := range others {
			(&shellOf{t: t, store: store}).ok("stream", "info", "n")
		}
	}
	if _, err := os.Stat("data/rheo.db"); err != nil {
		t.Error(err)
	}
}

// brokenAddresses has % in place of the password.
var brokenAddresses = []string{
	"host=h user=u password=% dbname=d", "host=h password = '%' port=x", "host=h password='%", "u:%@tcp(h/d", "jdbc:nosuch://u:%@/d", "u:%",
	"postgres://u:%", "postgres://u:%/d", "postgres:/u:%@h/d", "postgres//u:%@h", "redis://:%@h:x", "Server=h;Uid=u;Pwd=%;Database=d",
	"mongodb://u:%@h1,h2:x/d", "mysql://u:%@h", "postgres://h:5/d?password=%&sslmode=x", "\"postgres://u:%@h/d",
}

// describeAddress returns all that the command may say about an address without a connection.
func describeAddress(address string) string {
	a := &app{storeFlag: address, stores: storeKinds}
	kind, r, err := a.findStoreKind(address, using)
	text := ""
	if err == nil {
		text = r.url
		if kind.printSchema != nil {
			_, err = kind.printSchema(r)
		}
	}
	if err != nil {
		text += " " + err.Error()
	}
	return a.hidePasswords(text)
}

func TestNoAddressShowsItsPassword(t *testing.T) {
	t.Parallel()
	for _, form := range brokenAddresses {
		for _, password := range []string{"hunter2", "hunter2/swordfish", "hunter2@swordfish", "hunter2 swordfish", `hunter2"swordfish`, "hunter2#swordfish", "hunter2%swordfish"} {
			address := strings.Replace(form, "%", password, 1)
			if text := describeAddress(address); strings.Contains(text, "hunter") || strings.Contains(text, "swordfish") && (strings.Contains(form, "@") || !strings.Contains(password, "@")) {
				t.Errorf("%s: %s", address, text)
			}
		}
	}
	for _, address := range []string{"postgres://h:5432/d?user=a@b", "redis+cluster://a:1,b:2", "file:a@b", "postgres://[::1]:5/d"} {
		if shown, _ := splitPasswords(address); shown != address {
			t.Errorf("%s is shown as %s", address, shown)
		}
	}
}

func FuzzAddress(f *testing.F) {
	f.Add("a/b", "h:1/d?x=y")
	f.Fuzz(func(t *testing.T, password, rest string) {
		parseAddress(rest)
		splitPasswords(rest)
		if strings.Contains(password+rest, "hunter") {
			return
		}
		for _, start := range []string{"postgres://u:", "u:", "host=h password="} {
			if shown, _ := splitPasswords(start + "hunter2" + password + "@" + rest); strings.Contains(shown, "hunter") {
				t.Errorf("%q, %q: %s", password, rest, shown)
			}
		}
	})
}
