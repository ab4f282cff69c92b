"""Tests of how undeclared credentials are recognised, masked and restored."""

import base64
import json
import re
from pathlib import Path
from urllib.parse import quote

import pytest
from msgspec import structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.redaction.names import is_credential
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.base.redaction.settings import comparable
from meshkit_chaos.environments.kinds.compose.project.model import find_service_env_files
from meshkit_chaos.environments.kinds.kubernetes.manifests import learn_objects
from meshkit_chaos.environments.sampling.label_masking import LabelMasker
from meshkit_chaos.environments.secrets.resolution import (
    build_redactor,
    keyed_digest,
    load_credentials,
    save_credentials,
)
from meshkit_chaos.environments.secrets.scan import build_event_redactor, find_leaks
from meshkit_chaos.run.rollback.credentials import restore_environment
from meshkit_chaos.slo.promql import evaluate, parse
from meshkit_chaos.slo.promql.storage import make_labels
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.environments.environment_with_secrets import environment
from tests.support.run.in_process_cli import command

__all__ = ["environment"]  # fixtures


def knowing(**variables):
    redactor = Redactor()
    redactor.learn({"env": variables})
    return redactor


def test_names_of_credentials():
    """A name marks a credential by any of its words, in any spelling, unless it only describes one."""
    credentials = """db_password PGPASSWORD MYSQL_PWD apiToken X-Api-Key AWS_SECRET_ACCESS_KEY SECRET_KEY_BASE REDISCLI_AUTH
        RABBITMQ_DEFAULT_PASS RABBITMQ_ERLANG_COOKIE Authorization --requirepass spring.datasource.password TOKEN_2
        PGPASS pw db_pw SECRET_KEY_PROD passwordOfAdmin APIKeyStaging SLACK_WEBHOOK_URL STRIPE_SK SIGNING_KEY_OLD TOKEN_V2"""
    settings = "token_ttl key_count PASSWORD_FILE key PWD OLDPWD bypass author monkey keys secret_name AUTH_MODE"
    assert [name for name in f"{credentials} {settings}".split() if is_credential(name, "x7-made-up")] == credentials.split()


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("PASSWORD_PROD", "hunter", True),
        ("PASSWORD_PROD", "123456", True),
        ("PASSWORD_ATTEMPTS", "3", False),
        ("TOKEN_LIFETIME", "900s", False),
        ("AUTH_BACKEND", "ldap", False),
        ("AUTH_SERVICE", "http://auth-1:8080", False),
        ("SECRETS_ROOT", "/run/secrets", False),
    ],
)
def test_the_value_shows_whether_a_longer_name_holds_a_setting(name, value, expected):
    """Settings stay readable, so that the gate sees when one changes."""
    assert is_credential(name, value) == expected


@pytest.mark.parametrize(
    "text",
    [
        '{"db": {"user": "shop", "password": "<made up>", "port": 5432}}',
        r'{"SECRET_KEY_PROD":"<a\"b>","n":1}',
        r'{"msg":"{\"apiToken\":\"<abc>\",\"n\":1}"}',
        '{"X-Api-Key":["<abc>"]} {"name": "DB_PASSWORD", "value": "<abc>"}',
        "{'client_secret': b'<abc>', :password => '<abc>', :password=>'<abc>'}",
        "db:\n  password: <correct horse>\n  user: shop\n  token_prod: <abc>\n",
        "- name: API_TOKEN\n  value: <abc>\n",
        "private_key: |\n  <line one\n  line two>\nuser: shop",
        "db: {password: <abc>, user: shop} login with token: <x7-made-up> failed, secret: <abc> user: shop",
        'level=info token=<abc> db.passwd="<a b>" secret = <a,b;c> user=shop',
        "GET /?access_token=<abc>&page=2 Config(api_key=<abc>) {User:shop Password:<abc>}",
        "\x1b[36mtoken\x1b[0m=<abc> \x1b[36msecret=\x1b[0m<abc>",
        "server --api-key <abc> --port 80 WEBHOOK_URL=<https://chat.example.org/T1/x7>",
        'cut short: "password": "<abc>',
        "fencing_token=17 token_count=5 key=user:17 auth:8080/login pass=3 use_token: false",
        'invalid token: signature has expired; auth: connection refused; "password": null, "credentials": {"type": "a"}',
        '{"tokens":["<x7a>","<x7b>"],"user":"ann"} {"secret":{"name":"db","value":"<abc>"},"user":"ann"}',
        r'{"msg":"{\"passwords\":[\"<a ] b>\",\"<c>\"],\"user\":\"ann\"}"}',
        "api_keys:\n  - <abc>\n  - '<d e>'\nuser: ann\npasswords:\n- <YWJj==>\nsecrets:\n  db: <abc>\nport: 80",
        "- secrets:\n    db: <abc>\n  user: ann\n- other",
        "password  = <abc>\nDB_PASSWORD      : <abc>\nuser\t= ann",
        '{\n  "clientSecret":\n     "<abc>",\n  "tokens": [\n    "<x7a>"\n  ],\n  "user": "ann"\n}',
        'Config { token: Some("<abc>"), secret: Some(Hidden { inner: "<abc>" }), api_key: None, user: "ann" }',
        'token: Some(\n    "<abc>",\n),\nuser: "ann" api_key=SecretStr(\'<abc>\') token=<ab(cd> user=ann',
        "[(b'authorization', b'Bearer <abc>'), (b'host', b'shop')] map[X-Api-Key:[<abc>] Accept:[*/*]]",
        "[ 'server', '--password', '<abc>', '--token', '--port', '80' ] [\n  '--token',\n  '<abc>'\n]",
        '{"key":"db.password","value":{"stringValue":"<abc>"}},{"key":"host","value":{"stringValue":"shop"}}',
        "Array ( [password] => <abc> [user] => ann )",
        'token=<abc> {"user": "ann"} secret=<Abc> ("ann") token=[<abc>]<def> user=ann',
        'api_keys:\n  - <x7a>\n\n  - <x7b>\n"tokens": [\n"<x7c>"\n]\n"user": "ann"',
        "token: [<abc>\nthe next line",
        '{"field":"password","error":"too short"} ["password", "email", "name"] {"tokens":{"input":12,"output":7}}',
        "cannot refresh token:\n    at refresh (client.js:12)",
        "primary_key=id sort_key=created_at cache_key=user:42:profile routing_key=orders.created Unexpected token: x",
        "primary_key=<Zm9vYmFyMTIz==> routing_key=<0a1b2c3d4e5f60718293a4b5c6d7e8f9>",
    ],
)
def test_a_value_beside_its_name_is_masked(text):
    """Exactly the parts in angle brackets are masked, and masking again changes nothing."""
    masked = Redactor().text(re.sub(r"<([^>]*)>", r"\1", text))
    assert masked == Redactor().text(masked) == re.sub(r"<[^>]*>", "[secret]", text)


@pytest.mark.parametrize(
    "text",
    [
        "<db><password>%s</password><user>ann</user></db>",
        '<wsse:Password Type="text">\n  %s\n</wsse:Password><token><![CDATA[%s]]></token>',
        '<name>db.password</name>\n<value>%s</value> <add key="ApiKey" value="%s"/>',
        "usage: login <token> [options]",
    ],
)
def test_a_value_in_xml_is_masked(text):
    """The markup around it stays."""
    assert Redactor().text(text.replace("%s", "made up")) == text.replace("%s", "[secret]")


def test_a_message_about_a_member_stays_readable(environment):
    """The same name still marks a credential in JSON, and in a member's own log."""
    member = structs.replace(environment.members[0], name="auth-token")
    redactor = build_redactor(structs.replace(environment, members=(member,)))
    message = "auth-token: unreachable\npass: one-leader recovered"
    assert redactor.text(f'{message} {{"auth-token": "abc"}}') == f'{message} {{"auth-token": "[secret]"}}'
    assert redactor.data(b"auth-token: abc") == b"auth-token: [secret]"


def test_masked_json_stays_valid_and_redact_overrides_names():
    """A masked number becomes a string."""
    redactor = Redactor(names={"pin": True, "page_token": False})
    masked = redactor.text(json.dumps({"password": 1234, "pin": 1234, "page_token": "abc"}))
    assert json.loads(masked) == {"password": "[secret]", "pin": "[secret]", "page_token": "abc"}


def test_the_env_files_of_services_are_found_under_any_name(tmp_path):
    """Every form of `env_file` counts, also behind an anchor."""
    text = "x-base: &base {env_file: one}\nservices: {a: {<<: *base}, b: {ports: !reset [], env_file: [two, {path: three}]}}"
    (tmp_path / "compose.yaml").write_text(text)
    assert [file.name for file in find_service_env_files(tmp_path / "compose.yaml")] == ["one", "two", "three"]


@pytest.mark.parametrize(
    "query",
    [
        "count(sum by (token) (m))",
        'sum(m{token="x1-public"})',
        'sum(m{token=~"made-up-[12]"})',
        'sum(m{token!~".*2", url=~"postgres://shop:m.*"})',
        'sum(m{token!=""})',
        "sum(m * on (token) group_left other)",
        'sum(m{fencing_token="17"}) + count(count by (key) (m))',
        'count(count by (host) (label_replace(m, "host", "$1", "url", ".*@(.*)")))',
    ],
)
def test_masked_labels_change_no_result(query):
    """A query has the same value on masked series, which hold no credential."""
    tokens = ("made-up-1", "made-up-2", "made-up-3", "[secret #1]", "x1-public")
    labels = (
        {"token": token, "url": f"postgres://shop:made-up-{n}@db{n % 2}", "fencing_token": f"{17 + n}", "key": f"k{n}"}
        for n, token in enumerate(tokens)
    )
    samples = [(make_labels("m", one), 2.0**n) for n, one in enumerate(labels)]
    samples.append((make_labels("other", {"token": "made-up-2"}), 3.0))
    plain, masked = Recorder(), Recorder(LabelMasker(Redactor(), [parse(query)]).labels)
    for recorder in (plain, masked):
        recorder.add(Round(source="scrape", tick=1, start=1, end=1), {"a": samples})
    assert "made-up" not in str(masked.samples())
    assert evaluate(parse(query), masked, 1) == evaluate(parse(query), plain, 1)


def test_a_keyed_digest_tells_texts_apart_only_within_its_environment(tmp_path):
    """Without the key in the state directory, nobody can try passwords against it."""
    asked = (("a", "one"), ("a", "one"), ("a", "two"), ("b", "one"))
    digests = [keyed_digest(tmp_path / folder, text) for folder, text in asked]
    assert (digests[0] == digests[1], len(set(digests))) == (True, 3)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("to postgres://shop:pw@db/shop.", "to postgres://shop:[secret]@db/shop."),
        ("redis://:a@b@db:6379 amqp://u:a/b@mq", "redis://:[secret]@db:6379 amqp://u:[secret]@mq"),
        ("https://abc@git.example.org/x", "https://[secret]@git.example.org/x"),
        ('{"Authorization": ["Bearer abc"]}', '{"Authorization": ["Bearer [secret]"]}'),
        ("Server=db;Password=abc;Pooling=true", "Server=db;Password=[secret];Pooling=true"),
        ("nats://abc@nats:4222 root:abc@tcp(db:3306)/x", "nats://[secret]@nats:4222 root:[secret]@tcp(db:3306)/x"),
        ("curl -u ann:abc web:1@sha256:12", "curl -u ann:[secret] web:1@sha256:12"),
        ("http://web:8080/users/ann@example.org", None),
        ('{"url":"http://web:80","user":"ann@example.org"}', None),
        ("a=http://a:2380,b=http://b:2380 ssh://git@host fencing token=1234567", None),
    ],
)
def test_positions_in_free_text(text, expected):
    """A value in the position of a credential is masked, and masking it again changes nothing."""
    assert Redactor().text(text) == Redactor().text(Redactor().text(text)) == (expected or text)


@pytest.mark.parametrize(
    "setting",
    [
        {"command": ["server", "--password", "made-up"]},
        {"command": ["server", "--opts=-Ddb.password=made-up"]},
        {"command": ["sh", "-c", "TOKEN='made-up' exec server"]},
        {"command": ["sh", "-c", "server --port 1 --token made-up --x"]},
        {"command": ["sh", "-c", "server --password made-up; exit"]},
        {"env": {"DB": "Server=db;Uid=ann;Pwd=made-up;Pooling=true"}},
        {"env": {"DB": "Server=db;password={a;made-up}", "B": "x;pwd={made-up}"}},
        {"env": {"DB": "jdbc:oracle:thin:scott/made-up@db"}},
        {"url": "https://store/file?sv=1&sig=made-up"},
        {"command": ["etcdctl", "--user", "root:made-up"]},
        {"vars": {"broker": "nats://made-up@nats:4222"}},
        {"vars": {"dsn": "root:made-up@tcp(db:3306)/shop"}},
        {"url": "http://web:80/health?verbose=1&access_token=made-up"},
        {"url": "http://ann:made%2Dup@web/"},
        {"headers": {"Authorization": "Basic " + base64.b64encode(b"ann:made-up").decode()}},
        {"headers": {"Authorization": "Bearer made-up"}},
        {"command": ["curl", "-H", "Authorization: Bearer made-up"]},
        {"command": ["curl", "-H", "X-Api-Key: made-up"]},
        {"body": '{"user":{"name":"ann","password":"made-up"}}'},
        {"send": "AUTH made-up\r\nPING\r\n"},
        {"files": {"app.yaml": "db: {password: made-up }"}},
        {"files": {"redis.conf": "port 1\nrequirepass made-up\n"}},
        {"files": {"app.yaml": "db:\n  password: made-up\n"}},
    ],
    ids=str,
)
def test_a_credential_in_a_setting_is_masked_there_and_in_logs(setting):
    """The value appears neither in the setting nor in later output."""
    redactor = Redactor()
    masked = redactor.settings(setting)
    assert ("[secret" in str(masked), "made" in str(masked), "made" in redactor.text("got made-up")) == (True, False, False)
    assert Redactor().settings(masked) == masked
    assert comparable(masked, setting) == (setting, setting)


@pytest.mark.parametrize("value", ['a "quoted" \\ one', "p@ss/w:rd+é", "secret", "${not.closed", "123456"])
def test_every_form_of_a_value_is_replaced_once(value):
    """The plain, URL and JSON forms of a value get the same mask."""
    redactor = knowing(DB_PASSWORD=value)
    for form in (value, quote(value, safe=""), json.dumps(value)[1:-1]):
        assert redactor.text(redactor.text(f"<{form}>")) == "<[secret DB_PASSWORD]>"


def test_ordinary_text_stays_readable(environment):
    """Short values, switches, the names of members, exempted names and digits in longer numbers are kept."""
    redactor = build_redactor(environment)
    redactor.learn({"env": {"PIN_TOKEN": "123456", "PORT_SECRET": "5432", "USE_AUTH": "disabled"}})
    text = b"postgres on 5432: pw disabled for customer, 600000 in /run/password at 0.123456 and 91234567 \xff"
    assert redactor.data(text) == text


def test_only_credentials_are_masked_in_an_environment(environment):
    """All other settings keep their values."""
    masked = build_redactor(environment).settings(environment)
    assert "made-up" not in str(masked)
    assert masked.vars == environment.vars | {"login": "[secret login]", "LICENSE": "[secret LICENSE]"}
    assert {name for name, value in environment.members[0].env.items() if masked.members[0].env[name] != value} == {
        "CACHE_PASSWORD",
        "POSTGRES_PASSWORD",
    }


def test_a_recorded_environment_is_restored_from_its_file_and_options(environment):
    """The masks are filled in with the original values."""
    masked = build_redactor(environment).settings(environment)
    assert restore_environment(masked, {"login": "pw"}) == environment
    with pytest.raises(CannotRun) as raised:
        restore_environment(masked, {})
    assert "--var login=" in raised.value.hint
    Path(environment.path).unlink()
    with pytest.raises(CannotRun) as raised:
        restore_environment(masked, {"login": "pw"})
    assert "--env" in raised.value.hint


def test_a_change_beside_a_mask_is_still_a_difference():
    """A mask stands only for the credential, not for the rest of the setting."""
    first, second = comparable({"url": "http://u:[secret]@web/work"}, {"url": "http://u:made-up@web/easy"})
    assert first != second


def test_a_credential_changes_nothing_that_is_evaluated(tmp_path):
    """A credential that equals an ordinary word is replaced only in messages."""
    redactor = knowing(DB_PASSWORD="process", API_TOKEN="made-up")
    redact = build_event_redactor(redactor)
    died = ev.MemberDied(member="process", detail=ev.PROCESS_UNSTABLE)
    assert redact(died) == died
    assert redact(ev.DeployFailed(reason="bad made-up")) == ev.DeployFailed(reason="bad [secret API_TOKEN]")
    (tmp_path / "file").write_text("made-up")
    assert find_leaks(tmp_path, redactor.declared) == []


def test_saved_credentials_are_private_and_lack_declared_secrets(tmp_path):
    """Only the owner can read the file, and a declared secret is never written to it."""
    redactor, later = Redactor({"TOKEN": "declared"}), Redactor()
    redactor.learn({"env": {"A_TOKEN": "declared", "B_TOKEN": "made-up"}})
    save_credentials(tmp_path / "state", redactor)
    load_credentials(tmp_path / "state", later)
    assert later.credentials == {"made-up": "B_TOKEN"}
    assert {path.stat().st_mode & 0o077 for path in tmp_path.rglob("*")} == {0}


def test_credentials_in_kubernetes_objects():
    """Credentials are found in the settings of containers and in Secrets."""
    container = {
        "image": "postgres:16",
        "args": ["--token", "made-up-1"],
        "env": [
            {"name": "DB_PASSWORD", "value": "made-up-2"},
            {"name": "POSTGRES_PASSWORD", "value": "postgres"},
            {"name": "API_TOKEN", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "login"}}},
            {"name": "LOGIN", "valueFrom": {"secretKeyRef": {"name": "db", "key": "a"}}},
        ],
    }
    objects = [
        {
            "kind": "Secret",
            "data": {"a": base64.b64encode(b"made-up-3").decode(), "b": "/w=="},
            "stringData": {"c": "made-up-4"},
        },
        {"kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"login": "made-up-5", "tier": "largest"}},
        {"kind": "StatefulSet", "spec": {"template": {"spec": {"containers": [container]}}}},
    ]
    learn_objects(redactor := Redactor(), objects)
    assert "made-up" not in redactor.text("made-up-1 made-up-2 made-up-3 made-up-4 made-up-5")
    assert redactor.text("postgres largest") == "postgres largest"


def test_an_error_message_quotes_no_credential(tmp_path):
    """Neither the source line of a lint problem nor a mistyped option reaches the log with its password."""
    file = tmp_path / "web.yaml"
    file.write_text("version: 1\nname: web\nkind: process\nevn: {DB_PASSWORD: made-up, DB: 'postgres://u:made-up2@db'}\n")
    linted, mistyped = command("lint", str(file)), command("run", "--var", "db_password:made-up")
    assert "evn: {DB_PASSWORD: ****" in linted.out
    assert "db_password" in mistyped.err
    assert "made-up" not in linted.out + mistyped.err
