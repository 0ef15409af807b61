// GORM over pgx: automatic migration, associations and transactions. See ../frameworks.py.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgconn"
	_ "github.com/jackc/pgx/v4/stdlib"
	"github.com/jinzhu/gorm"
)

type Site struct {
	gorm.Model
	Name    string `gorm:"size:40;unique_index;not null"`
	Devices []Device
}

type Device struct {
	ID       uint64
	SiteID   uint `gorm:"index"`
	Price    float64
	Active   *bool `gorm:"default:true"`
	Firmware []byte
	// The zero value is in the year 1.
	SeenAt time.Time
	Labels []Label `gorm:"many2many:device_labels"`
}

type Label struct {
	ID   int
	Text string
}

func must(db *gorm.DB) int64 {
	if db.Error != nil {
		log.Panic(db.Error)
	}
	return db.RowsAffected
}

func main() {
	db, err := gorm.Open("postgres", "pgx", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	db.LogMode(false)
	must(db.AutoMigrate(&Site{}, &Device{}, &Label{}))
	must(db.Model(&Device{}).DropColumn("firmware"))
	must(db.Model(&Label{}).ModifyColumn("text", "varchar(30)"))
	for round := 0; round < 2; round++ {
		must(db.AutoMigrate(&Site{}, &Device{}, &Label{}))
		must(db.Model(&Device{}).AddForeignKey("site_id", "sites(id)", "CASCADE", "RESTRICT"))
	}
	seen := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
	first := Device{Price: 1.5, Firmware: []byte{0, 255}, SeenAt: seen, Labels: []Label{{Text: "roof"}}}
	must(db.Create(&Site{Name: "Berlin", Devices: []Device{first, {Price: 2.25}}}))
	err = db.Transaction(func(tx *gorm.DB) error {
		fmt.Println(must(tx.Model(&Device{}).Where("id IN (?)", []int{1, 2}).Update("price", gorm.Expr("price * ?", 2))))
		return tx.Create(&Site{Name: "Berlin"}).Error
	})
	var refusal *pgconn.PgError
	fmt.Println(errors.As(err, &refusal), refusal.Code, refusal.ConstraintName)

	var site Site
	byID := func(db *gorm.DB) *gorm.DB { return db.Order("id") }
	must(db.Preload("Devices", byID).Preload("Devices.Labels").FirstOrCreate(&site, Site{Name: "Berlin"}))
	for _, device := range site.Devices {
		fmt.Println(device.ID, device.Price, *device.Active, device.Firmware, device.SeenAt.UTC(), device.Labels)
	}
	labels := db.Model(&site.Devices[0]).Association("Labels").Replace(&Label{Text: "cellar"})
	fmt.Println(labels.Error, labels.Count())
	var means []float64
	must(db.Model(&Device{}).Group("site_id").Having("count(*) > ?", 1).Pluck("avg(price)", &means))
	fmt.Println(means, must(db.Delete(&site)), db.First(&Site{}).RecordNotFound())
}
