// The steps of GORM.

package main

import (
	"errors"
	"time"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"
	"gorm.io/gorm/logger"
)

type Site struct {
	gorm.Model
	Name   string `gorm:"uniqueIndex;size:40"`
	Meters []Meter
}

type Meter struct {
	ID     uint
	SiteID uint
	Factor float64
}

type Sample struct {
	Device string    `gorm:"primaryKey"`
	Time   time.Time `gorm:"primaryKey"`
	Value  float64
	Pulses int64
}

func open(at target) (*gorm.DB, error) {
	return gorm.Open(postgres.Open(at.url), &gorm.Config{Logger: logger.Discard})
}

func gormGeneral(at target) error {
	db, err := open(at)
	if err != nil {
		return err
	}
	at.step("gorm: migrates twice", func() (any, error) {
		err := errors.Join(db.AutoMigrate(&Site{}, &Meter{}), db.AutoMigrate(&Site{}, &Meter{}))
		return []bool{db.Migrator().HasIndex(&Site{}, "Name"), db.Migrator().HasConstraint(&Site{}, "Meters")}, err
	})
	at.step("gorm: creates and preloads associations", func() (any, error) {
		sites, found := []Site{{Name: "north", Meters: []Meter{{Factor: 1.5}, {Factor: 40}}}, {Name: "south"}}, Site{}
		created := db.Create(&sites).Error
		ordered := func(db *gorm.DB) *gorm.DB { return db.Order("id") }
		err := db.Preload("Meters", ordered).First(&found, "name = ?", "north").Error
		return found.Meters, errors.Join(created, err)
	})
	at.step("gorm: stores a third", func() (any, error) {
		meter, found := Meter{SiteID: 1, Factor: 1.0 / 3}, Meter{}
		created := db.Create(&meter).Error
		err := db.Last(&found).Error
		return found.Factor, errors.Join(created, err)
	})
	at.step("gorm: deletes softly, and keeps the name taken", func() (any, error) {
		var names []string
		deleted := db.Delete(&Site{}, "name = ?", "south").Error
		err := db.Model(&Site{}).Pluck("name", &names).Error
		return []any{names, sqlstate(db.Create(&Site{Name: "south"}).Error)}, errors.Join(deleted, err)
	})
	return nil
}

func gormOnTable(at target) error {
	db, err := open(at)
	if err != nil {
		return err
	}
	if err := db.Exec("CREATE TABLE samples " + columns + at.clause).Error; err != nil {
		return err
	}
	all := func(errs ...error) (any, error) {
		var found []Sample
		err := db.Order("device, time").Find(&found).Error
		return found, errors.Join(append(errs, err)...)
	}
	at.step("gorm: creates in batches", func() (any, error) {
		var samples []Sample
		for n := range 5 {
			samples = append(samples, Sample{"a", start.Add(time.Duration(n) * time.Hour), float64(n) / 3, int64(n)})
		}
		return all(db.CreateInBatches(samples, 2).Error)
	})
	at.step("gorm: upserts", func() (any, error) {
		return all(db.Clauses(clause.OnConflict{UpdateAll: true}).Create([]Sample{{"a", start, 7, 7}, {"b", start, 8, 8}}).Error)
	})
	at.step("gorm: updates and deletes", func() (any, error) {
		return all(db.Transaction(func(tx *gorm.DB) error {
			updated := tx.Model(&Sample{}).Where("pulses < ?", 3).Update("pulses", gorm.Expr("pulses + ?", 10)).Error
			return errors.Join(updated, tx.Delete(&Sample{Device: "b", Time: start}).Error)
		}))
	})
	return nil
}
