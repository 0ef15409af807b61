"""SQLAlchemy: create_all, the unit of work, reflection. Alembic: up, check and down. See ../frameworks.py."""

import contextlib
import datetime
import decimal
import sys
import uuid
from pathlib import Path

import sqlalchemy as sa
from alembic import command
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.migration import MigrationContext
from sqlalchemy.dialects.postgresql import JSONB, insert
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

URL = sys.argv[1].replace("postgresql:", "postgresql+psycopg:")
REVISIONS = [
    """
def upgrade():
    account = op.create_table("account", sa.Column("id", sa.Integer, primary_key=True), sa.Column("name", sa.String(20), nullable=False), sa.Column("age", sa.String(3)))
    op.bulk_insert(account, [{"name": "ada", "age": "36"}, {"name": "bob", "age": None}])

def downgrade():
    op.drop_table("account")
""",
    """
def upgrade():
    op.add_column("account", sa.Column("active", sa.Boolean, nullable=False, server_default=sa.true()))
    op.add_column("account", sa.Column("site_id", sa.Integer))
    op.alter_column("account", "age", type_=sa.Integer, postgresql_using="age::integer")
    op.alter_column("account", "name", new_column_name="login")
    op.create_unique_constraint("one_login", "account", ["login"])
    op.create_foreign_key("account_site", "account", "site", ["site_id"], ["id"], ondelete="SET NULL")
    op.create_index("by_age", "account", ["age"])

def downgrade():
    op.drop_index("by_age")
    op.drop_constraint("account_site", "account")
    op.drop_constraint("one_login", "account")
    op.alter_column("account", "login", new_column_name="name")
    op.alter_column("account", "age", type_=sa.String(3))
    op.drop_column("account", "site_id")
    op.drop_column("account", "active")
""",
]


class Base(DeclarativeBase):
    pass


class Site(Base):
    __tablename__ = "site"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(sa.String(40), unique=True)
    kind: Mapped[str] = mapped_column(sa.String(10), server_default="hall")
    made: Mapped[datetime.datetime] = mapped_column(sa.DateTime(timezone=True), server_default=sa.func.now())
    devices: Mapped[list["Device"]] = relationship(back_populates="site", cascade="all, delete-orphan")


class Device(Base):
    __tablename__ = "device"
    __table_args__ = (sa.CheckConstraint("price >= 0", name="not_negative"), sa.Index("by_site", "site_id", "bought"))
    id: Mapped[int] = mapped_column(sa.BigInteger, sa.Identity(start=100), primary_key=True)
    site_id: Mapped[int] = mapped_column(sa.ForeignKey("site.id", ondelete="CASCADE"))
    serial: Mapped[uuid.UUID]
    price: Mapped[decimal.Decimal] = mapped_column(sa.Numeric(8, 2))
    bought: Mapped[datetime.date | None]
    options: Mapped[dict | None] = mapped_column(JSONB)
    site: Mapped[Site] = relationship(back_populates="devices")


def device(n):
    return Device(serial=uuid.UUID(int=n), price=decimal.Decimal(n) / 4, bought=datetime.date(2026, 1, n), options={"n": n})


def reflect():
    inspector = sa.inspect(engine)
    print(sorted(inspector.get_sequence_names()))
    for table in sorted(inspector.get_table_names()):
        parts = ["columns", "pk_constraint", "foreign_keys", "indexes", "unique_constraints"]
        print(table, *(getattr(inspector, f"get_{part}")(table) for part in parts), sep="\n  ")
        print([check["name"] for check in inspector.get_check_constraints(table)])


def accounts():
    with engine.connect() as connection:
        print(connection.execute(sa.text("SELECT * FROM account ORDER BY id")).all())


engine = sa.create_engine(URL)
Base.metadata.create_all(engine)
Base.metadata.create_all(engine)
with Session(engine) as session:
    north, south = Site(name="north", devices=[device(1), device(2)]), Site(name="south", devices=[device(3)])
    session.add_all([north, south])
    session.commit()
    print(north.id, north.kind, north.made.tzinfo is not None, sorted(one.id for one in north.devices))
    north.devices.remove(min(north.devices, key=lambda one: one.id))
    north.devices[0].price += 1
    session.delete(south)
    session.commit()
    try:
        with session.begin_nested():
            session.add(Site(name="north"))
    except sa.exc.IntegrityError as error:
        print(error.orig.sqlstate)
    session.add(Site(name="rolled back"))
    session.flush()
    session.rollback()
    upsert = insert(Site).values(name="north").on_conflict_do_update(index_elements=["name"], set_={"kind": "yard"})
    print(session.execute(upsert.returning(Site.id, Site.kind)).all())
    session.commit()
    print(session.execute(sa.select(Site.name, Site.kind, Device.__table__).outerjoin(Site.devices)).all())
with engine.connect() as connection:
    assert compare_metadata(MigrationContext.configure(connection), Base.metadata) == []

folder = Path(sys.argv[2])
with contextlib.redirect_stdout(sys.stderr):
    command.init(Config(folder / "alembic.ini", stdout=sys.stderr), str(folder / "migrations"))
config = Config(folder / "alembic.ini")
config.set_main_option("sqlalchemy.url", URL)
for at, text in enumerate(REVISIONS):
    head = f"import sqlalchemy as sa\nfrom alembic import op\nrevision, down_revision = 'r{at}', {f'r{at - 1}' if at else None!r}\n"
    (folder / f"migrations/versions/r{at}.py").write_text(head + text)
command.upgrade(config, "head")
accounts()
reflect()
command.downgrade(config, "-1")
accounts()
command.downgrade(config, "base")
reflect()
command.upgrade(config, "head")
command.current(config)
