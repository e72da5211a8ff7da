package pgstore

import (
	"crypto/sha256"
	"embed"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// The statements are files in the sql directory, with placeholders for the names that depend on Options.Prefix. With
// the prefix "events.rheo_", {streams} becomes "events"."rheo_streams".

//go:embed sql
var sqlFiles embed.FS

// sqlHead matches a file's header: a leading comment followed by an empty line.
var sqlHead = regexp.MustCompile(`^(?:--.*\n)+\r?\n`)

// readSQL returns a file's text without its header, which a pool without prepared statements would otherwise send on
// every call. Migrations keep their headers, because users read them.
func readSQL(file string) string {
	text, err := sqlFiles.ReadFile("sql/" + file + ".sql")
	if err != nil {
		panic(err) // a test checks that the files exist
	}
	if !strings.HasPrefix(file, "migrations/") {
		text = text[len(sqlHead.Find(text)):]
	}
	return strings.TrimSpace(string(text))
}

// sql returns the statement in sql/NAME.sql, with its placeholders filled in.
func (p *pgStore) sql(name string) string {
	if found, ok := p.statements.Load(name); ok {
		return found.(string)
	}
	statement := p.names.fillNames(readSQL(name))
	p.statements.Store(name, statement)
	return statement
}

// names holds the schema and prefix of all tables, indexes, functions and views.
type names struct {
	schema string // if empty, PostgreSQL uses search_path
	prefix string
}

// parsePrefix splits a prefix such as "rheo_" or "events.rheo_".
func parsePrefix(prefix string) (names, error) {
	const maxBytes = 40 // PostgreSQL truncates names to 63 bytes
	n := names{prefix: prefix}
	if dot := strings.LastIndexByte(prefix, '.'); dot >= 0 {
		n.schema = prefix[:dot]
		n.prefix = prefix[dot+1:]
		if n.schema == "" {
			return n, fmt.Errorf("%w: Options.Prefix %q has no schema before its dot", rheo.ErrInvalid, prefix)
		}
	}
	if len(n.prefix) > maxBytes || len(n.schema) > maxBytes {
		return n, fmt.Errorf("%w: Options.Prefix %q is too long: the schema and the prefix may have %d bytes each", rheo.ErrInvalid, prefix, maxBytes)
	}
	if strings.ContainsRune(prefix, 0) {
		return n, fmt.Errorf("%w: Options.Prefix %q contains a zero byte", rheo.ErrInvalid, prefix)
	}
	return n, nil
}

var placeholder = regexp.MustCompile(`\{(=?)([a-z_]+)\}`)

// fillNames replaces {x} with the full name of the table, view or function x. {=x} gives the name without the schema,
// which CREATE INDEX requires.
func (n names) fillNames(statement string) string {
	return placeholder.ReplaceAllStringFunc(statement, func(match string) string {
		name := match[1 : len(match)-1]
		if index, ok := strings.CutPrefix(name, "="); ok {
			return pgx.Identifier{n.prefix + index}.Sanitize()
		}
		return n.quoteName(name)
	})
}

func (n names) quoteName(name string) string {
	if n.schema == "" {
		return pgx.Identifier{n.prefix + name}.Sanitize()
	}
	return pgx.Identifier{n.schema, n.prefix + name}.Sanitize()
}

// lockKey returns the key of the advisory lock that EnsureSchema takes.
func (n names) lockKey() int64 {
	sum := sha256.Sum256([]byte("rheo schema " + n.schema + "." + n.prefix))
	return int64(binary.BigEndian.Uint64(sum[:8]))
}

func encodeJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // callers pass only encodable values
	}
	return string(text)
}
