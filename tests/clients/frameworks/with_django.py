"""Django: migrations, createsuperuser, the admin, the ORM, inspectdb. See ../frameworks.py."""

import datetime
import decimal
import os
import sys
import uuid
from pathlib import Path
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.core.management import call_command

MODELS = """
from django.db import models

class Site(models.Model):
    name = models.CharField(max_length=40, unique=True)
    opened = models.DateField(null=True, blank=True)

class Label(models.Model):
    text = models.SlugField()

class Device(models.Model):
    site = models.ForeignKey(Site, on_delete=models.CASCADE)
    labels = models.ManyToManyField(Label, blank=True)
    serial = models.UUIDField()
    floor = models.PositiveSmallIntegerField()
    price = models.DecimalField(max_digits=8, decimal_places=2)
    options = models.JSONField(default=dict, blank=True)
    active = models.BooleanField(db_default=True, default=True)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["site", "serial"], name="one_serial_per_site")]
        indexes = [models.Index(fields=["-floor", "price"], name="by_floor")]
"""
LATER = """
from django.db import migrations, models

class Migration(migrations.Migration):
    dependencies = [("plant", "0001_initial")]
    operations = [
        migrations.AddField("device", "note", models.CharField(max_length=10, default="none")),
        migrations.AlterField("site", "name", models.CharField(max_length=80, unique=True)),
        migrations.RenameField("site", "opened", "since"),
        migrations.RemoveIndex("device", "by_floor"),
    ]
"""

url, app = urlsplit(sys.argv[1]), Path(sys.argv[2]) / "plant"
(app / "migrations").mkdir(parents=True)
for name, text in {"__init__.py": "", "migrations/__init__.py": "", "models.py": MODELS}.items():
    (app / name).write_text(text)
sys.path.append(sys.argv[2])
CONTEXT = ["template.context_processors.request", "contrib.auth.context_processors.auth", "contrib.messages.context_processors.messages"]
MIDDLEWARE = ["sessions.middleware.SessionMiddleware", "auth.middleware.AuthenticationMiddleware", "messages.middleware.MessageMiddleware"]
settings.configure(
    SECRET_KEY="test",
    ALLOWED_HOSTS=["testserver"],
    ROOT_URLCONF=__name__,
    STATIC_URL="/static/",
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    INSTALLED_APPS=[*(f"django.contrib.{name}" for name in ["admin", "auth", "contenttypes", "sessions", "messages"]), "plant"],
    MIDDLEWARE=[f"django.contrib.{name}" for name in MIDDLEWARE],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {"context_processors": [f"django.{name}" for name in CONTEXT]},
        }
    ],
    DATABASES={
        "default": {"ENGINE": "django.db.backends.postgresql", "NAME": url.path[1:], "USER": url.username, "HOST": url.hostname, "PORT": url.port}
    },
)
django.setup()

# These need the settings.
from django.contrib import admin
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Group, Permission, User
from django.db import IntegrityError, connection, transaction
from django.db.models import Count, F, Sum
from django.test import Client
from django.urls import path
from plant.models import Device, Label, Site

admin.site.register([Site, Label])
admin.site.register(Device, list_display=["serial", "site", "price"], list_filter=["active", "site"], search_fields=["site__name"])
urlpatterns = [path("admin/", admin.site.urls)]
client = Client()


def get(page, wanted):
    answer = client.get(f"/admin/{page}")
    assert answer.status_code == 200 and wanted in answer.text, (page, answer.text)


def post(page, **form):
    answer = client.post(f"/admin/{page}", form)
    assert answer.status_code == 302, (page, answer.text)


def refused(work):
    try:
        with transaction.atomic():
            work()
    except IntegrityError as error:
        return print(error.__cause__.sqlstate)
    raise AssertionError("a constraint was not enforced")


call_command("makemigrations", "plant", verbosity=0)
call_command("migrate", verbosity=0)
os.environ["DJANGO_SUPERUSER_PASSWORD"] = "secret"
call_command("createsuperuser", interactive=False, username="ada", email="ada@example.org", verbosity=0)

post("login/", username="ada", password="secret")
get("", "Devices")
post("auth/group/add/", name="staff", permissions=[one.pk for one in Permission.objects.filter(codename__endswith="_site")])
post("auth/user/add/", username="bob", password1="a long phrase", password2="a long phrase", usable_password="true")
bob = User.objects.get(username="bob").pk
post(f"auth/user/{bob}/change/", username="bob", is_active="on", groups=[Group.objects.get().pk], date_joined_0="2026-01-01", date_joined_1="12:00")
print(sorted(User.objects.get(pk=bob).get_all_permissions()))
get("auth/user/?q=BO", "1 result")
post(f"auth/user/{bob}/delete/", post="yes")
post("plant/site/add/", name="north", opened="2020-02-29")
north = Site.objects.get()
labels = Label.objects.bulk_create([Label(text="hot"), Label(text="old")])
form = {"site": north.pk, "serial": uuid.UUID(int=1), "floor": 2, "price": "19.90", "options": '{"unit": "C"}', "active": "on"}
post("plant/device/add/", **form, labels=[one.pk for one in labels])
device = Device.objects.get()
get(f"plant/device/{device.pk}/change/", "19.90")
post(f"plant/device/{device.pk}/change/", **form | {"price": "21.50"}, labels=[labels[1].pk])
get("plant/device/?q=nor&active__exact=1&o=-3", "21.50")
get(f"plant/device/{device.pk}/history/", "Changed")
print(list(Device.objects.values_list("site__name", "site__opened", "serial", "floor", "price", "options", "active", "labels__text")))

south, is_new = Site.objects.get_or_create(name="south", defaults={"opened": datetime.date(2021, 1, 1)})
assert is_new and not Site.objects.get_or_create(name="south")[1]
Device.objects.bulk_create(Device(site=south, serial=uuid.UUID(int=n), floor=n, price=decimal.Decimal(n) / 4) for n in range(5))
with transaction.atomic():
    locked = Device.objects.select_for_update().get(site=south, floor=4)
    Device.objects.filter(pk=locked.pk).update(price=F("price") + 1)
Site.objects.update_or_create(name="south", defaults={"opened": None})
print(list(Site.objects.annotate(n=Count("device"), total=Sum("device__price")).order_by("name").values_list("name", "opened", "n", "total")))
print(Device.objects.filter(options__unit="C").count())
refused(lambda: Site.objects.create(name="north"))
refused(lambda: Device.objects.create(site_id=999, serial=uuid.UUID(int=9), floor=1, price=1))
refused(lambda: Device.objects.update(floor=-1))
post(f"plant/site/{north.pk}/delete/", post="yes")
print(Device.objects.count(), Device.labels.through.objects.count(), list(LogEntry.objects.order_by("pk").values_list("action_flag", flat=True)))

(app / "migrations/0002_later.py").write_text(LATER)
call_command("migrate", verbosity=0)
with connection.cursor() as cursor:
    cursor.execute("SELECT note, since, count(*) FROM plant_device JOIN plant_site s ON s.id = site_id GROUP BY 1, 2")
    print(cursor.fetchall())
call_command("inspectdb")
call_command("migrate", "plant", "0001", verbosity=0)
print(list(Site.objects.values_list("name", "opened")))
