// Runs the steps of pgx and GORM against some databases, and prints what each step gives.
//
//	go run . (URL SCHEMA CLAUSE)…
//
// With the clause `-` it runs the steps that need no particular kind of table. Any other clause ends
// the CREATE TABLE of the other steps. programs.py compares the lines with those for PostgreSQL.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const columns = `(time timestamptz NOT NULL, device text NOT NULL, value float8, pulses bigint, ok boolean, note text,
	PRIMARY KEY (time, device))`

var start = time.Date(2026, 3, 2, 8, 0, 0, 123456000, time.UTC)

type target struct{ url, schema, clause string }

func main() {
	time.Local = time.UTC
	for rest := os.Args[1:]; len(rest) >= 3; rest = rest[3:] {
		at := target{rest[0], rest[1], rest[2]}
		programs := []func(target) error{pgxOnTable, gormOnTable}
		if at.clause == "-" {
			programs = []func(target) error{pgxGeneral, gormGeneral}
		}
		for _, program := range programs {
			if err := program(at); err != nil {
				log.Fatal(at.schema, ": ", err)
			}
		}
	}
}

// step prints the result of some work, or its SQLSTATE.
func (at target) step(name string, work func() (any, error)) {
	result, err := work()
	if err != nil {
		log.Println(at.schema, name, err)
		result = "failed: " + sqlstate(err)
	}
	fmt.Printf("%s\t%s\t%v\n", at.schema, name, result)
}

func sqlstate(err error) string {
	var refused *pgconn.PgError
	switch {
	case errors.As(err, &refused):
		return refused.Code
	case err != nil:
		return "in the driver"
	}
	return "accepted"
}
