package pgstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// The migrations table says what was created, but not what has happened to it since. Administrators restore dumps,
// rename schemas and move to other servers. After ALTER SCHEMA RENAME, for example, the functions still refer to the
// old schema. The store therefore inspects the catalog, repairs the defects that only require restoring its own
// objects, and reports the rest.

// Inspect compares the database with the schema that Rheo created, and returns each difference along with its
// remedy. Inspect is read-only; [Store.EnsureSchema] repairs what it safely can and logs the rest. If migrations are
// missing, Inspect returns [rheo.ErrRefused].
func (s *Store) Inspect(ctx context.Context) ([]store.Defect, error) {
	if err := s.store.checkMigrations(ctx); err != nil {
		return nil, err
	}
	found, err := s.store.readDefects(ctx)
	var defects []store.Defect
	for _, d := range found {
		defects = append(defects, d.Defect)
	}
	return defects, err
}

type defect struct {
	store.Defect
	repair  []string // SQL; empty if a person must decide
	isFatal bool     // the store must not be used, because it could write to another store's tables
}

// defectRow is a row from one of the sql/inspect_*.sql statements. Each Kind needs a case in describeDefect.
type defectRow struct{ Kind, Object, Detail string }

type rowsQuerier interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

func (p *pgStore) readDefects(ctx context.Context) (found []defect, err error) {
	err = p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		found, err = p.queryDefects(ctx, conn)
		return false, storeError(ctx, err, reading)
	})
	return found, err
}

func (p *pgStore) queryDefects(ctx context.Context, q rowsQuerier) ([]defect, error) {
	n := p.names
	inFunctions, err := p.queryFunctionDefects(ctx, q)
	if err != nil {
		return nil, err
	}
	inSchema, err := p.runInspection(ctx, q, p.sql("inspect_schema"), n.quoteName("streams"), n.prefix,
		n.addPrefix(tableNames()), n.addPrefix(viewNames()), n.addPrefix(functionNames()))
	if err != nil {
		return nil, err
	}
	inRights, err := p.runInspection(ctx, q, p.sql("inspect_web_roles"), n.quoteName("streams"),
		n.addPrefix(slices.Concat(tableNames(), viewNames())), n.addPrefix(functionNames()))
	if err != nil {
		return nil, err
	}
	inGrants, err := p.queryMissingGrants(ctx, q, false)
	if err != nil {
		return nil, err
	}
	inSerials, err := p.runInspection(ctx, q, p.sql("inspect_serials"), n.quoteName("pending"))
	if err != nil && !hasCode(err, codeDenied, codeNoTable) { // the role can't read these tables, or one is missing
		return nil, err
	}
	return slices.Concat(inFunctions, inSchema, inRights, inGrants, inSerials), nil
}

func (p *pgStore) queryFunctionDefects(ctx context.Context, q rowsQuerier) ([]defect, error) {
	return p.runInspection(ctx, q, p.sql("inspect_functions"), p.names.quoteName("streams"), p.names.addPrefix(functionNames()))
}

func (p *pgStore) queryMissingGrants(ctx context.Context, q rowsQuerier, onlyOwnRole bool) ([]defect, error) {
	n := p.names
	return p.runInspection(ctx, q, p.sql("inspect_execute"), n.quoteName("streams"), n.addPrefix(functionNames()),
		n.quoteName("events"), n.quoteName("ledgers"), onlyOwnRole)
}

func (p *pgStore) runInspection(ctx context.Context, q rowsQuerier, statement string, args ...any) ([]defect, error) {
	rows, _ := q.Query(ctx, statement, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (defect, error) {
		r, err := pgx.RowToStructByPos[defectRow](row)
		return p.describeDefect(r), err
	})
}

// checkFunctions returns [rheo.ErrRefused] if the functions use another schema's tables, or if the role can write to
// the tables but can't execute the functions.
func (p *pgStore) checkFunctions(ctx context.Context) error {
	return p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		found, err := p.queryFunctionDefects(ctx, conn)
		if len(found) > 0 {
			return false, fmt.Errorf("%w: %s", rheo.ErrRefused, found[0])
		}
		if err == nil {
			found, err = p.queryMissingGrants(ctx, conn, true)
		}
		if len(found) > 0 {
			return false, fmt.Errorf("%w: %s Run rheo doctor as the owner of the tables, which prints the GRANT EXECUTE", rheo.ErrRefused, found[0].Text)
		}
		return false, storeError(ctx, err, reading)
	})
}

func (p *pgStore) repairSchema(ctx context.Context) error {
	found, err := p.readDefects(ctx)
	if err != nil {
		return err
	}
	for _, d := range found {
		if len(d.repair) > 0 {
			isRepaired, err := p.repairDefect(ctx, d)
			var refusal *pgconn.PgError
			switch {
			case isRepaired:
				p.logger().WarnContext(ctx, "repaired the schema", "reason", d.Text)
				continue
			case errors.As(err, &refusal): // usually because the role doesn't own the object
				d.Text += " This program cannot repair it: " + refusal.Message + "."
			case err != nil:
				return err
			}
		}
		if d.isFatal {
			return fmt.Errorf("%w: %s", rheo.ErrRefused, d)
		}
		if d.Severity != store.SeverityNote {
			p.logger().WarnContext(ctx, d.String())
		}
	}
	return nil
}

// repairDefect repairs a defect if it still exists. It checks the version again under the lock, because the repair
// would restore outdated definitions if a newer program has migrated in the meantime.
func (p *pgStore) repairDefect(ctx context.Context, d defect) (isRepaired bool, err error) {
	isSame := func(other defect) bool { return other.Text == d.Text }
	err = p.changeSchema(ctx, p.names.quoteRelations(), func(ctx context.Context, tx pgx.Tx) ([]string, error) {
		if _, err := p.querySchemaState(ctx, tx); err != nil {
			return nil, err
		}
		present, err := p.queryDefects(ctx, tx)
		if !slices.ContainsFunc(present, isSame) {
			return nil, err
		}
		return d.repair, nil
	})
	if err != nil {
		return false, err
	}
	left, err := p.readDefects(ctx)
	return err == nil && !slices.ContainsFunc(left, isSame), err
}

func repairable(severity store.Severity, text string, repair ...string) defect {
	const remedy = "The repair needs the role that owns the tables, and EnsureSchema or rheo migrate."
	return defect{Defect: store.Defect{Severity: severity, Text: text, Remedy: remedy}, repair: repair}
}

func unrepairable(severity store.Severity, text, remedy, command string) defect {
	return defect{Defect: store.Defect{Severity: severity, Text: text, Remedy: remedy, Command: command}}
}

// partitionedTables lists the tables that still work if an administrator partitions them. The others are small, and are
// locked or searched as a whole.
var partitionedTables = []string{"events", "kept", "rejected", "scheduled"}

func (p *pgStore) describeDefect(r defectRow) defect {
	const (
		note    = store.SeverityNote
		warning = store.SeverityWarning
		problem = store.SeverityProblem
	)
	name := strings.TrimPrefix(r.Object, p.names.prefix)
	switch r.Kind {
	case "other schema":
		d := repairable(problem, "The functions in the schema "+r.Object+" use the tables of another schema, as after a rename.",
			p.listFunctionRepairs(r.Detail)...)
		d.isFatal = true
		return d
	case "missing":
		return unrepairable(problem, "The schema of Rheo's tables lacks "+r.Object+".",
			"Move whatever is in another schema, or restore it from a dump.", r.Detail)
	case "later in the path":
		return unrepairable(warning,
			"The search_path begins with "+r.Detail+", but leads to the store in the schema "+r.Object+", which others may use, too.",
			fmt.Sprintf("Set Options.Prefix, or rheo_prefix in the URL: %q keeps this store, and %q starts a new one.",
				r.Object+"."+p.names.prefix, r.Detail+"."+p.names.prefix), "")
	case "partitioned", "inherited":
		if r.Kind == "partitioned" && slices.Contains(partitionedTables, name) {
			return unrepairable(note, "The table "+r.Object+" is partitioned. A call fails if no partition fits its row.",
				"Keep a default partition, and let Rheo remove the rows.", "")
		}
		return unrepairable(problem, "The table "+r.Object+" is "+r.Kind+", so its locks or unique indexes may not cover all rows.",
			"Make it one ordinary table again.", "")
	case "row security":
		return unrepairable(warning, "Row-level security applies to the role "+r.Detail+" in "+r.Object+". If it hides rows, events can be skipped.",
			"Turn it off for these tables, or give the role BYPASSRLS.", "")
	case "trigger":
		return repairable(problem, "A trigger on "+r.Object+" is missing or disabled, so groups can miss a commit, an erasure or a deletion.",
			p.readTriggerRepair("rows/repair_triggers"))
	case "counts":
		return repairable(warning, "A trigger on "+r.Object+" is missing or disabled, so the numbers of dead letters can be wrong.", p.readTriggerRepair("repair_counts"))
	case "view":
		return repairable(warning, "The view "+r.Object+" is missing, or reads a table that Rheo no longer uses.",
			p.names.fillNames(viewStatements()[name]))
	case "cached serials":
		return repairable(problem, "The sequence "+r.Object+" has CACHE "+r.Detail+", so events of transactions can be hidden or change their order.",
			"ALTER SEQUENCE "+r.Object+" CACHE 1", p.names.fillNames("DELETE FROM {moved}"))
	case "serials behind":
		return repairable(problem, "The sequence "+r.Object+" is behind the serial "+r.Detail+", as after a move by logical replication, "+
			"so events of transactions can change their order.", p.sql("repair_serials"))
	case "lost privileges":
		return repairable(problem, "Every role may call "+r.Object+", as after a restore without privileges.",
			// This no-op fails unless the role owns the function, whereas REVOKE would only warn.
			"ALTER FUNCTION "+r.Object+" SECURITY DEFINER",
			r.Detail)
	case "open function":
		return unrepairable(warning, "Every role may call "+r.Object+", which writes with its owner's privileges.",
			"Grant it to the roles that need it, also through a trigger. Then run:", r.Detail)
	case "no execute":
		return unrepairable(problem, "The role "+r.Object+" may write Rheo's tables, but may not execute all of its functions.",
			"If a program uses Rheo with this role, run this as the owner of the tables:", r.Detail)
	case "web roles":
		return unrepairable(problem, "Roles used for web requests have privileges on Rheo's tables or functions: "+r.Object+". "+
			"Through an HTTP API such as Supabase or PostgREST, anybody may be able to read or change events.",
			"If a trigger of yours appends for these roles, make its function SECURITY DEFINER. Then run this as the owner of the tables:", r.Detail)
	case "writable schema":
		return unrepairable(warning,
			r.Detail+" may create functions in the schema "+r.Object+", which "+p.names.prefix+"append would call with its owner's privileges.",
			"Give Rheo a schema of its own. Or, if no program needs that right, run:", "REVOKE CREATE ON SCHEMA "+r.Object+" FROM "+r.Detail+";")
	}
	return unrepairable(problem, r.Kind+": "+r.Object, r.Detail, "")
}

// readTriggerRepair returns the SQL of a file that creates triggers, preceded by the locks that a migration would take.
func (p *pgStore) readTriggerRepair(file string) string {
	return p.names.fillNames(prependLocks(readSQL(file), tableNames()))
}

// listFunctionRepairs returns the current definitions of the functions in a list such as "rheo_append, rheo_schedule".
func (p *pgStore) listFunctionRepairs(list string) (steps []string) {
	for _, f := range p.names.allFunctions() {
		if strings.Contains(", "+list+", ", ", "+p.names.prefix+f.name+", ") {
			steps = append(steps, f.sql)
		}
	}
	return steps
}
