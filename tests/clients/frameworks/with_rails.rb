# Active Record: migrations up and down, schema.rb, models and fixtures. See ../frameworks.py.

require "active_record"
require "active_support/core_ext"

url, folder = ARGV
File.write("#{folder}/1_create_fleet.rb", <<~RUBY)
  class CreateFleet < ActiveRecord::Migration[6.1]
    def change
      enable_extension "pgcrypto"
      create_table :sites, comment: "Where devices stand" do |t|
        t.string :name, null: false, index: { unique: true }
        t.integer :devices_count, default: 0, null: false
        t.integer :lock_version, default: 0
        t.timestamps
      end
      create_table :devices do |t|
        t.references :site, foreign_key: { on_delete: :cascade }, null: false
        t.string :serial, limit: 20, comment: "As printed"
        t.decimal :price, precision: 10, scale: 2, default: 9.5
        t.decimal :factor
        t.jsonb :settings, default: {}
        t.string :labels, array: true, default: []
        t.boolean :active, default: true
        t.date :bought_on
        t.binary :firmware
        t.interval :period
        t.index [:site_id, :serial], order: { serial: :desc }, where: "active"
        t.index "lower(serial)", name: "devices_by_serial"
      end
      create_table(:tokens, id: :uuid) { |t| t.datetime :issued_at, default: -> { "CURRENT_TIMESTAMP" } }
    end
  end
RUBY
File.write("#{folder}/2_change_fleet.rb", <<~RUBY)
  class ChangeFleet < ActiveRecord::Migration[6.1]
    def change
      add_column :devices, :state, :integer, default: 0, null: false
      rename_column :devices, :bought_on, :installed_on
      change_column_default :devices, :active, from: true, to: false
      change_column_null :devices, :serial, false, "unknown"
      add_check_constraint :devices, "state >= 0", name: "known_state"
      create_table(:memos) { |t| t.text :body, index: true }
      rename_table :memos, :notes
    end
  end
RUBY

class Site < ActiveRecord::Base
  has_many :devices
  validates :name, uniqueness: { case_sensitive: false }
end

class Device < ActiveRecord::Base
  belongs_to :site, counter_cache: true
  enum state: %i[new_in_box running broken]
  attribute :period, :interval
end

def refused
  yield
  raise "no error"
rescue ActiveRecord::ActiveRecordError => e
  p e.class
end

ActiveRecord::Base.establish_connection(url)
ActiveRecord::Migration.verbose = false
db = ActiveRecord::Base.connection
migrations = ActiveRecord::MigrationContext.new(folder, ActiveRecord::SchemaMigration)
migrations.migrate
migrations.rollback(2)
p db.tables.sort
migrations.migrate
schema = ActiveRecord::SchemaDumper.dump(db, StringIO.new).string
# Only PostgreSQL lists implicit casts.
puts schema.sub("(serial)::text", "serial")
File.write("#{folder}/schema", schema)
load "#{folder}/schema"

# The schema dumper of this version knows no enums.
db.execute("CREATE TYPE duty AS ENUM ('watch', 'repair')")
db.send(:reload_type_map)
db.create_table(:workers) { |t| t.column :duties, :duty, array: true, default: ["watch"] }
class Worker < ActiveRecord::Base; end
Worker.create!([{}, { duties: %w[repair watch] }])
p Worker.new.duties, Worker.where("? = ANY (duties)", "watch").order(:duties).pluck(:duties)

berlin = Site.create!(name: "Berlin")
p Site.new(name: "BERLIN").valid?
berlin.devices.create!(serial: "A-1", factor: "1.5", settings: { rate: 5 }, labels: %w[a b], firmware: "\x00\xff".b,
                       installed_on: Date.new(2026, 1, 2), period: 90.minutes, state: :running)
p Device.insert_all((2..6).map { |n| { site_id: berlin.id, serial: "A-#{n}", price: n * 1.25 } }).rows
Device.upsert_all([{ id: 2, site_id: berlin.id, serial: "B-2" }])
p Device.first.attributes, berlin.reload.devices_count
p Device.group(:state).order(:state).count, Device.average(:price), Device.running.exists?
p Device.where("settings @> ?", { rate: 5 }.to_json).where("? = ANY (labels)", "a").pluck(:serial)
p Site.eager_load(:devices).order(:name).limit(1).map { |site| site.devices.size }
p Device.joins(:site).where(sites: { name: "Berlin" }).order(:id).limit(2).update_all(active: true)
Device.in_batches(of: 4) { |batch| p batch.ids.sort }
berlin.with_lock do
  refused { Site.transaction(requires_new: true) { Site.new(name: "Berlin").save!(validate: false) } }
  berlin.update!(name: "Bonn")
end
refused { Site.find(berlin.id).tap { berlin.touch }.update!(name: "Kiel") }
refused { Device.insert_all!([{ site_id: 99, serial: "x" }]) }
refused { Device.first.update!(serial: "x" * 21) }

# Fixtures are loaded in any order, so a child may come before its parent.
times = { "created_at" => "2026-01-01", "updated_at" => "2026-01-01" }
fixtures = { "devices" => [{ "id" => 7, "site_id" => 8, "serial" => "F" }], "sites" => [{ "id" => 8, "name" => "Ulm", **times }] }
db.insert_fixtures_set(fixtures, %w[sites devices])
db.reset_pk_sequence!("sites")
p Site.create!(name: "Jena").id, Device.pluck(:id, :site_id)
db.truncate_tables("notes", "tokens")
