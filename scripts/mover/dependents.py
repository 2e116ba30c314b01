# SPDX-License-Identifier: Apache-2.0
"""Finds what depends on the table of messages, which gets no new rows after the finish."""
from collections.abc import Sequence
from typing import Any

import psycopg

# A relation and all that it reads, also through other views.
READ = """
WITH RECURSIVE uses AS (
    SELECT ev_class AS view, refclassid AS catalog, refobjid AS used FROM pg_rewrite rule
    JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = rule.oid WHERE ev_type = '1'),
found (oid) AS (
    SELECT %(name)s::regclass::oid
    UNION SELECT used FROM found JOIN uses ON view = found.oid AND catalog = 'pg_class'::regclass)
"""
TABLES_READ = READ + "SELECT oid FROM found JOIN pg_class USING (oid) WHERE relkind IN ('r', 'p', 'f')"
# PostgreSQL does not know which tables such a function reads.
FUNCTIONS_READ = f"""{READ}
SELECT used FROM found JOIN uses ON view = found.oid AND catalog = 'pg_proc'::regclass
JOIN pg_proc ON pg_proc.oid = used WHERE proretset
"""
# The tables with their partitions, and the tables of which they are partitions.
FAMILY = """
WITH RECURSIVE found (oid) AS (
    SELECT unnest(%(tables)s::oid[]) UNION SELECT inhrelid FROM found JOIN pg_inherits ON inhparent = oid)
SELECT oid FROM found UNION SELECT pg_partition_ancestors(oid)::oid FROM found
"""
KEYS = """
SELECT format('the table %%s refers to %%s with the foreign key %%I', conrelid::regclass, confrelid::regclass, conname)
FROM pg_constraint
WHERE contype = 'f' AND conparentid = 0 AND confrelid = ANY(%(tables)s::oid[]) AND conrelid <> ALL(%(own)s::oid[])
ORDER BY 1
"""
READERS = f"""{READ}
SELECT format('the view %%s', view::regclass) FROM uses
WHERE catalog = 'pg_class'::regclass AND used = ANY(%(tables)s::oid[]) AND view NOT IN (TABLE found)
UNION SELECT format('the trigger %%I', tgname) FROM pg_trigger
WHERE tgrelid = ANY(%(tables)s::oid[]) AND NOT tgisinternal
UNION SELECT format('the publication %%I', pubname) FROM pg_publication_tables
WHERE (schemaname, tablename) IN (
    SELECT nspname, relname FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE pg_class.oid = ANY(%(tables)s::oid[]))
ORDER BY 1
"""
VIEW: dict[str, object] = {"name": "lethe_messages"}
ASK = "name the tables of the messages with --table"


class Dependents:
    """Use it in a transaction. names: the tables of the messages, if the operator has given them."""

    def __init__(self, connection: psycopg.Connection[tuple[Any, ...]], names: Sequence[str]) -> None:
        self.connection = connection
        tables = [table for name in names for table in self._tables_read(name)] if names else self._sources()
        # In a UNION, for example, PostgreSQL does not say where a column comes from. Then each table may be the one.
        self.is_sure = bool(tables)
        if not tables and not self._column(FUNCTIONS_READ, VIEW):
            tables = self._column(TABLES_READ, VIEW)
        self.is_sure |= len(tables) == 1
        self.tables = self._column(FAMILY, {"tables": tables})

    def _column(self, query: str, values: Sequence[object] | dict[str, object]) -> list[Any]:
        return [value for (value,) in self.connection.execute(query, values)]

    def _tables_read(self, name: str) -> list[int]:
        return self._column(TABLES_READ, {"name": name})

    def _source_of(self, column: int) -> int:
        """The table that a column of the view is taken from unchanged, or 0."""
        (relation,) = self._column("SELECT 'lethe_messages'::regclass::oid", [])
        while relation and (query := self._column("SELECT pg_get_viewdef(%s::oid)", [relation])[0]):
            # Only describes the query, which needs no right to read its tables.
            libpq = self.connection.pgconn
            if (result := libpq.prepare(b"", query.encode())).status != psycopg.pq.ExecStatus.COMMAND_OK:
                raise psycopg.errors.error_from_result(result)
            columns = libpq.describe_prepared(b"")
            relation, column = columns.ftable(column - 1), columns.ftablecol(column - 1)
        return int(relation)

    def _sources(self) -> list[int]:
        """A table that gives each message its id or its time has a row for each. So has one that gives the body."""
        query = "SELECT attname, attnum FROM pg_attribute WHERE attrelid = 'lethe_messages'::regclass"
        numbers: dict[str, int] = {name: number for name, number in self.connection.execute(query)}
        try:
            with self.connection.transaction():
                key, time, body = (self._source_of(numbers[name]) for name in ("id", "sent_at", "body"))
        except psycopg.errors.InsufficientPrivilege:  # the view reads a schema that only its owner may use
            return []
        return list({key, time, body} - {0}) if key or time else []

    def obstacles(self) -> list[str]:
        """Returns what a finish would break."""
        if not self.tables:
            return [f"cannot tell which table has the messages: {ASK}"]
        keys = self._column(KEYS, {"tables": self.tables, "own": self.tables if self.is_sure else []})
        if not keys:
            return []
        advice = "see 'Tables that depend on the messages' in the guide" + f", or {ASK}" * (not self.is_sure)
        return [*keys, f"after the finish, new messages have no row to refer to: {advice}"]

    def readers(self) -> list[str]:
        """Returns what would no longer learn of new messages."""
        return [
            f"{one} will see no new messages after the finish"
            for one in self._column(READERS, VIEW | {"tables": self.tables})
        ]
