<?php
// Laravel's database layer: migrations up and down, Eloquent, and the reflection of Doctrine. See ../frameworks.py.

foreach (['Illuminate/Database', 'Illuminate/Filesystem', 'Doctrine/DBAL'] as $package) {
    require "$package/autoload.php";
}

use Illuminate\Database\Capsule\Manager as DB;
use Illuminate\Database\{Eloquent, Migrations, QueryException};

error_reporting(E_ALL & ~E_DEPRECATED);
[, $url, $folder] = $argv;
$db = new DB();
$db->addConnection(['url' => $url, 'charset' => 'utf8', 'schema' => 'public', 'timezone' => 'UTC']);
$db->setAsGlobal();
$db->bootEloquent();

class CreateFleet extends Migrations\Migration
{
    public function up()
    {
        DB::schema()->create('sites', function ($table) {
            $table->id();
            $table->string('name')->unique()->comment('As on the map');
            $table->timestamps();
            $table->softDeletesTz();
        });
        DB::schema()->create('devices', function ($table) {
            $table->id();
            $table->foreignId('site_id')->constrained()->cascadeOnDelete();
            $table->char('code', 4)->index();
            $table->enum('state', ['new', 'running'])->default('new');
            $table->decimal('cost')->default(0);
            $table->json('settings')->nullable();
            $table->time('wakes_at')->nullable();
            $table->timestamp('seen_at')->useCurrent();
            $table->nullableUuidMorphs('owner');
        });
        DB::schema()->table('devices', fn ($table) => $table->renameColumn('cost', 'price'));
        DB::schema()->table('sites', fn ($table) => $table->string('name', 300)->nullable()->change());
    }

    public function down()
    {
        DB::schema()->table('devices', fn ($table) => $table->dropConstrainedForeignId('site_id'));
        DB::schema()->drop('sites');
        DB::schema()->dropIfExists('devices');
    }
}

class Site extends Eloquent\Model
{
    use Eloquent\SoftDeletes;

    protected $guarded = [];
    protected $hidden = ['created_at', 'updated_at', 'deleted_at'];

    public function devices()
    {
        return $this->hasMany(Device::class);
    }
}

class Device extends Eloquent\Model
{
    public $timestamps = false;
    protected $guarded = [];
    protected $casts = ['settings' => 'array'];
}

function show(...$values)
{
    echo json_encode($values), "\n";
}

touch("$folder/2026_01_01_000000_create_fleet.php");
$applied = new Migrations\DatabaseMigrationRepository($db->getDatabaseManager(), 'migrations');
$migrator = new Migrations\Migrator($applied, $db->getDatabaseManager(), new Illuminate\Filesystem\Filesystem());
$applied->createRepository();
$migrator->run($folder);
$migrator->rollback($folder);
show(DB::schema()->hasTable('sites'));
$migrator->run($folder);
DB::schema()->dropAllTables();
$applied->createRepository();
$migrator->run($folder);
show($applied->getRan(), DB::schema()->hasColumns('devices', ['price', 'code']));
$doctrine = DB::connection()->getDoctrineSchemaManager();
collect($doctrine->createSchema()->toSql($doctrine->getDatabasePlatform()))->sort()->each(fn ($sql) => show($sql));

$berlin = Site::firstOrCreate(['name' => 'Berlin']);
foreach (range(1, 5) as $n) {
    $settings = ['rate' => $n, 'bands' => ['a', "b$n"]];
    $berlin->devices()->create(['code' => "A$n", 'price' => $n * 1.25, 'settings' => $settings, 'seen_at' => "2026-0$n-01 10:00:00.7"]);
}
show(Site::upsert([['name' => 'Berlin'], ['name' => 'Bonn']], 'name'), DB::table('sites')->insertOrIgnore(['name' => 'Bonn']));
show(Site::withCount('devices')->withAvg('devices', 'price')->orderBy('id')->get());
show(Device::whereJsonContains('settings->bands', 'b2')->whereJsonLength('settings->bands', 2)->first());
show(Device::whereMonth('seen_at', 3)->orWhereDate('seen_at', '2026-04-01')->orderBy('id')->pluck('code'));
show(Device::where('settings->rate', 1)->update(['settings->rate' => 9]), Device::find(1)->settings);
show(Device::join('sites', 'sites.id', 'site_id')->where('name', 'ilike', 'ber%')->update(['state' => 'running']));
show(Device::orderByDesc('price')->limit(2)->delete());
DB::connection()->transaction(function () {
    Device::lockForUpdate()->find(1)->increment('price', 2);
    try {
        DB::connection()->transaction(fn () => Device::find(2)->update(['state' => 'lost']));
    } catch (QueryException $error) {
        show($error->getCode());
    }
});
show(Site::doesntHave('devices')->delete(), Site::onlyTrashed()->pluck('name'), Device::sum('price'));
Device::truncate();
show($berlin->devices()->create(['code' => 'B1'])->id);
