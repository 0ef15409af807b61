// The steps of pgx.

package main

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/pgxpool"
)

var ctx = context.Background()

type querier interface {
	Query(context.Context, string, ...any) (pgx.Rows, error)
}

func query(db querier, text string, arguments ...any) ([][]any, error) {
	rows, err := db.Query(ctx, text, arguments...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) ([]any, error) { return row.Values() })
}

func pgxGeneral(at target) error {
	db, err := pgx.Connect(ctx, at.url)
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	id := [16]byte{1, 2, 3}
	for _, one := range []struct {
		name, column string
		value        any
	}{
		{"a map", "jsonb", map[string]any{"a": []int{1}}},
		{"16 bytes", "uuid", id},
		{"a duration", "interval", 90 * time.Minute},
		{"an address", "inet", netip.MustParsePrefix("10.0.0.0/8")},
		{"integers", "bigint[]", []int64{1, 1 << 60}},
		{"bytes", "bytea", []byte{0, 255}},
		{"a third", "numeric", 1.0 / 3},
		{"the unset time", "timestamptz", time.Time{}},
		{"infinity", "timestamptz", pgtype.Timestamptz{InfinityModifier: pgtype.Infinity, Valid: true}},
	} {
		at.step("pgx: stores "+one.name, func() (any, error) {
			defer db.DeallocateAll(ctx)
			if _, err := db.Exec(ctx, "DROP TABLE IF EXISTS typed; CREATE TABLE typed (v "+one.column+") USING heap"); err != nil {
				return nil, err
			}
			return query(db, "INSERT INTO typed VALUES ($1) RETURNING v::text", one.value)
		})
	}
	at.step("pgx: searches by a list of UUIDs", func() (any, error) {
		return query(db, "SELECT '01020300-0000-0000-0000-000000000000'::uuid = ANY ($1)", [][16]byte{{9}, id})
	})
	at.step("pgx: passes a float as seconds", func() (any, error) {
		return query(db, "SELECT make_interval(secs => $1)::text", 1.5)
	})
	at.step("pgx: compares a numeric with all digits", func() (any, error) {
		return query(db, "SELECT v <= $1 FROM (VALUES (1.01::numeric(9, 2))) t (v)", 1.005)
	})
	at.step("pgx: listens", func() (any, error) {
		if _, err := db.Exec(ctx, "LISTEN news; NOTIFY news, 'hello'"); err != nil {
			return nil, err
		}
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		news, err := db.WaitForNotification(waiting)
		if err != nil {
			return nil, err
		}
		return news.Payload, nil
	})
	return nil
}

func pgxOnTable(at target) error {
	db, err := pgxpool.New(ctx, at.url+"&pool_max_conns=1")
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.Exec(ctx, "CREATE TABLE readings "+columns+at.clause); err != nil {
		return err
	}
	const insert = "INSERT INTO readings (time, device, value) VALUES ($1, $2, $3)"
	at.step("pgx: copies", func() (any, error) {
		rows := pgx.CopyFromSlice(12, func(n int) ([]any, error) {
			return []any{start.Add(time.Duration(n) * time.Minute), "a", float64(n) / 4, 1<<53 + n, n%2 == 0, nil}, nil
		})
		return db.CopyFrom(ctx, pgx.Identifier{"readings"}, []string{"time", "device", "value", "pulses", "ok", "note"}, rows)
	})
	at.step("pgx: a batch is atomic", func() (any, error) {
		var good, bad pgx.Batch
		good.Queue(insert, start, "b", 1.5)
		good.Queue("UPDATE readings SET note = $1 WHERE device = $2", "seen", "b")
		bad.Queue(insert, start, "c", 2.5)
		bad.Queue("SELECT 1 / (count(*) - count(*)) FROM readings")
		codes := []string{sqlstate(db.SendBatch(ctx, &good).Close()), sqlstate(db.SendBatch(ctx, &bad).Close())}
		rows, err := query(db, "SELECT device, value, note FROM readings WHERE device = ANY ($1)", []string{"b", "c"})
		return []any{codes, rows}, err
	})
	at.step("pgx: asks in each mode", func() (any, error) {
		var all []any
		for mode := pgx.QueryExecModeCacheStatement; mode <= pgx.QueryExecModeSimpleProtocol; mode++ {
			rows, err := query(db, "SELECT * FROM readings WHERE time > $1 AND value < $2 ORDER BY time LIMIT $3", mode, start, 0.7, 5)
			if err != nil {
				return nil, err
			}
			all = append(all, rows)
		}
		return all, nil
	})
	at.step("pgx: nests transactions", func() (any, error) {
		err := pgx.BeginFunc(ctx, db, func(outer pgx.Tx) error {
			undone := errors.New("undone")
			inner := pgx.BeginFunc(ctx, outer, func(inner pgx.Tx) error {
				_, err := inner.Exec(ctx, "DELETE FROM readings WHERE device = $1", "a")
				return errors.Join(err, undone)
			})
			if inner.Error() != undone.Error() {
				return inner
			}
			_, err := outer.Exec(ctx, insert, start, "d", nil)
			return err
		})
		rows, asked := query(db, "SELECT device, count(*) FROM readings GROUP BY 1 ORDER BY 1")
		return rows, errors.Join(err, asked)
	})
	at.step("pgx: recovers from a new column", func() (any, error) {
		const text = "SELECT * FROM readings WHERE device = $1"
		_, first := query(db, text, "b")
		_, altered := db.Exec(ctx, "ALTER TABLE readings ADD COLUMN extra float8")
		_, stale := query(db, text, "b")
		rows, err := query(db, text, "b")
		return []any{sqlstate(stale), rows}, errors.Join(first, altered, err)
	})
	return nil
}
