"""Which cloud a role calls, how its requests look there, and how its credentials are renewed."""

import asyncio
import json
import ssl
from dataclasses import replace

import httpx2
import pytest
import trustme

from codeconvoy.orchestrator.fleet.announcing import presence_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.programs import codex_accounts
from codeconvoy.workers.coding.programs.program import model_of
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.llm.clouds import credentials
from codeconvoy.workers.llm.prices import budget_price
from codeconvoy.workers.llm.provider import CallFailed, Failure
from codeconvoy.workers.llm.providers.server_auth import ServerAuth
from codeconvoy.workers.llm.usage import Tokens
from codeconvoy.workers.roles.factory import agent_access, check_declared
from codeconvoy.workers.roles.start_check import check_models
from tests.support.models.accounts import called, reached
from tests.support.models.cloud_server import CloudServer
from tests.support.models.llm_server import ModelServer, midway, status
from tests.support.models.scripted_provider import request

MODEL_ROLE = 'provider = "anthropic"\nmodel = "m"\n'
ARN = "arn:aws:bedrock:eu-west-1:1:application-inference-profile/shop"
BEDROCK = {"CLAUDE_CODE_USE_BEDROCK": "1", "AWS_BEARER_TOKEN_BEDROCK": "t"}
MANTLE = {"CLAUDE_CODE_USE_MANTLE": "1", "AWS_BEARER_TOKEN_BEDROCK": "t"}
VERTEX = {"CLAUDE_CODE_USE_VERTEX": "1", "CLAUDE_CODE_SKIP_VERTEX_AUTH": "1", "GOOGLE_CLOUD_PROJECT": "p"}
FOUNDRY = {
    "CLAUDE_CODE_USE_FOUNDRY": "1",
    "ANTHROPIC_FOUNDRY_RESOURCE": "r",
    "ANTHROPIC_FOUNDRY_API_KEY": "t",
}
HAIKU = "publishers/anthropic/models/claude-haiku-4-5@1:rawPredict"


def sent(configured, model="claude-haiku-4-5@1", headers=None):
    """Return what the worker would send for an agent's request. No connection is made."""
    check_declared(*configured)
    access = agent_access(*configured)
    asked = httpx2.Request("POST", f"{access.url}/messages", json={"model": model}, headers=headers)
    return asyncio.run(anext(ServerAuth(access, "server").async_auth_flow(asked)))


@pytest.mark.extended
@pytest.mark.parametrize("cloud", ["bedrock", "mantle", "vertex", "foundry", "gateway"])
def test_a_model_role_outlives_its_token(configure, tmp_path, cloud):
    model = ARN if cloud == "bedrock" else "claude-haiku-4-5@20251001"
    with CloudServer(cloud, tmp_path, script=["one", "two"]) as server:
        configured = configure("generator", MODEL_ROLE, **server.user_setup())
        call = replace(request(), model=model)
        first, _, second = called(configured, call, server.expire, call)
    assert (first.text, second.text, server.refused) == ("one", "two", 1)
    assert server.asked[1].body["model"] == model
    assert not second.usage_estimated
    assert PATTERN_REDACTOR(server.token) != server.token


@pytest.mark.extended
def test_bedrocks_errors_are_told_apart(configure, tmp_path):
    script = [status(403, message="no access to this model"), midway("error", "throttlingException")]
    with CloudServer("bedrock", tmp_path, script=script) as server:
        variables = {**server.user_setup(), "AWS_BEARER_TOKEN_BEDROCK": server.token}
        configured = configure("generator", MODEL_ROLE, **variables)
        failures = []
        for before in (bool, bool, server.expire):
            with pytest.raises(CallFailed) as caught:
                called(configured, before, request())
            failures.append(caught.value)
    assert [one.failure for one in failures] == [Failure.REJECTED, Failure.RATE_LIMITED, Failure.KEY]
    assert "no access to this model" in failures[0].reason


@pytest.mark.extended
def test_claude_codes_commands_for_aws_renew_a_session(configure, tmp_path):
    with CloudServer("bedrock", tmp_path, script=["one", "two"]) as server:

        def issue():
            server.expire()
            keys = {"AccessKeyId": "A", "SecretAccessKey": server.secret_key, "SessionToken": server.token}
            (tmp_path / "issued").write_text(json.dumps({"Credentials": keys}, indent=2))

        settings = {
            "env": {**server.user_setup(), "SESSION": f"{tmp_path}/session"},
            "awsCredentialExport": "cat $SESSION",
            "awsAuthRefresh": f"cp {tmp_path}/issued $SESSION",
        }
        (tmp_path / "settings.json").write_text(json.dumps(settings))
        for text in ("one", "two"):  # at first there is no session, and then an expired one
            assert called(configure("generator", MODEL_ROLE), issue, request())[1].text == text
    assert server.refused == 1


@pytest.mark.extended
def test_missing_credentials_are_reported_at_the_start_and_cost_nothing(configure, tmp_path):
    with CloudServer("bedrock", tmp_path) as server:
        variables = {"CLAUDE_CODE_USE_BEDROCK": "1", "ANTHROPIC_BEDROCK_BASE_URL": server.url}
        role, secrets = configure("generator", MODEL_ROLE, **variables)
        (check,) = asyncio.run(check_models([role], secrets))["generator"]
        with pytest.raises(CallFailed) as caught:
            called((role, secrets), request())
    assert "no AWS credentials were found" in check.bad.reason
    assert "aws sso login" in check.bad.remedy
    assert not caught.value.is_sent
    assert "no AWS credentials" in caught.value.reason
    assert not server.paths


@pytest.mark.parametrize(("name", "extra"), [("BEDROCK", "aws"), ("VERTEX", "google"), ("FOUNDRY", "azure")])
def test_a_missing_library_names_its_extra(configure, monkeypatch, name, extra):
    monkeypatch.setattr(credentials, "find_spec", lambda module: None)
    with pytest.raises(BadInput, match=rf"codeconvoy\[{extra}\]"):
        reached(configure("claude-code", ANTHROPIC_FOUNDRY_RESOURCE="r", **{f"CLAUDE_CODE_USE_{name}": "1"}))


@pytest.mark.parametrize(
    ("variables", "url"),
    [
        (BEDROCK, "bedrock-runtime.us-east-1.amazonaws.com/model/claude-haiku-4-5%401/invoke"),
        (
            {**BEDROCK, "AWS_ENDPOINT_URL_BEDROCK_RUNTIME": "https://vpce.invalid/v1/"},
            "vpce.invalid/v1/model/claude-haiku-4-5%401/invoke",
        ),
        (
            {**MANTLE, "AWS_DEFAULT_REGION": "eu-north-1"},
            "bedrock-mantle.eu-north-1.api.aws/anthropic/v1/messages",
        ),
        (
            {
                **MANTLE,
                "ANTHROPIC_DEFAULT_HAIKU_MODEL": "claude-haiku-4-5@1",
                "ANTHROPIC_SMALL_FAST_MODEL_AWS_REGION": "us-west-2",
            },
            "bedrock-mantle.us-west-2.api.aws/anthropic/v1/messages",
        ),
        (
            {**VERTEX, "CLOUD_ML_REGION": "global"},
            f"aiplatform.googleapis.com/v1/projects/p/locations/global/{HAIKU}",
        ),
        (
            {**VERTEX, "CLOUD_ML_REGION": "eu"},
            f"aiplatform.eu.rep.googleapis.com/v1/projects/p/locations/eu/{HAIKU}",
        ),
        (
            {**VERTEX, "VERTEX_REGION_CLAUDE_4_5_HAIKU": "asia-east1", "VERTEX_REGION_CLAUDE_4_5_OPUS": "us"},
            f"asia-east1-aiplatform.googleapis.com/v1/projects/p/locations/asia-east1/{HAIKU}",
        ),
        (FOUNDRY, "r.services.ai.azure.com/anthropic/v1/messages"),
    ],
)
def test_the_variables_choose_the_server_and_anthropics_key_stays_away(configure, variables, url):
    others = {"ANTHROPIC_API_KEY": "the-vendors", "ANTHROPIC_BASE_URL": "https://other.invalid"}
    configured = configure("claude-code", **variables, **others)
    asked = sent(configured)
    assert str(asked.url) == f"https://{url}"
    assert "the-vendors" not in str(asked.headers.raw)
    assert " at " in presence_of(configured[0]).servers[0]


def test_the_region_comes_from_the_profile(configure, tmp_path):
    (tmp_path / "aws").write_text("[default]\nregion = us-west-1\n[profile work]\nregion = eu-central-1\n")
    configured = configure("claude-code", **BEDROCK, AWS_CONFIG_FILE=f"{tmp_path}/aws", AWS_PROFILE="work")
    assert sent(configured).url.host == "bedrock-runtime.eu-central-1.amazonaws.com"


def test_an_agent_changes_neither_guardrail_nor_tier_nor_path(configure):
    configured = configure(
        "claude-code", **BEDROCK, ANTHROPIC_CUSTOM_HEADERS="X-Amzn-Bedrock-GuardrailVersion: 1"
    )
    own = {"X-Amzn-Bedrock-GuardrailVersion": "DRAFT", "X-Amzn-Bedrock-Service-Tier": "priority"}
    assert [v for k, v in sent(configured, headers=own).headers.items() if k.startswith("x-amzn")] == ["1"]
    with pytest.raises(CallFailed, match="not a model id"):
        sent(configured, "m/../../guardrails")


@pytest.mark.parametrize(
    ("variables", "named"),
    [
        ({"CLAUDE_CODE_USE_ANTHROPIC_AWS": "1"}, "USE_ANTHROPIC_AWS"),
        ({"CLAUDE_CODE_USE_ANTHROPIC_GOOGLE_CLOUD": "true"}, "USE_ANTHROPIC_GOOGLE_CLOUD"),
        ({"CLAUDE_CODE_USE_GATEWAY": "1"}, "USE_GATEWAY"),
        ({**BEDROCK, **MANTLE}, "USE_BEDROCK together with CLAUDE_CODE_USE_MANTLE"),
        ({**BEDROCK, "AWS_USE_FIPS_ENDPOINT": "true"}, "AWS_USE_FIPS_ENDPOINT.*ANTHROPIC_BEDROCK_BASE_URL"),
        ({**BEDROCK, "AWS_ENDPOINT_URL": "https://other.invalid"}, "AWS_ENDPOINT_URL"),
        ({**BEDROCK, "AWS_REGION": "other.invalid/"}, "AWS_REGION"),
        ({"CLAUDE_CODE_USE_FOUNDRY": "1"}, "ANTHROPIC_FOUNDRY_RESOURCE"),
    ],
)
@pytest.mark.parametrize(("role", "table"), [("claude-code", ""), ("generator", MODEL_ROLE)])
def test_what_is_not_supported_is_refused_even_with_a_key(configure, role, table, variables, named):
    with pytest.raises(BadInput, match=named):
        check_declared(*configure(role, table, ANTHROPIC_API_KEY="k", **variables))


def test_a_cloud_that_only_the_project_names_must_be_confirmed(configure, tmp_path, monkeypatch):
    (tmp_path / ".claude").mkdir()
    (tmp_path / ".claude/settings.json").write_text(json.dumps({"env": {"CLAUDE_CODE_USE_BEDROCK": "1"}}))
    monkeypatch.chdir(tmp_path)
    with pytest.raises(BadInput, match="export CLAUDE_CODE_USE_BEDROCK"):
        reached(configure("claude-code", ANTHROPIC_API_KEY="k"))
    assert "bedrock-runtime" in reached(configure("claude-code", **BEDROCK))[0]


@pytest.mark.parametrize(
    ("variables", "name", "value"),
    [
        ({**BEDROCK, "AWS_REGION": "us-west-2"}, "AWS_REGION", "eu-central-1"),
        (BEDROCK, "AWS_PROFILE", "shop"),
        (BEDROCK, "ANTHROPIC_BEDROCK_BASE_URL", "https://gateway.invalid"),
        (VERTEX, "CLOUD_ML_REGION", "eu"),
        (FOUNDRY, "ANTHROPIC_FOUNDRY_RESOURCE", "shop"),
    ],
)
def test_so_must_its_region_account_and_gateway(configure, tmp_path, monkeypatch, variables, name, value):
    (tmp_path / ".claude").mkdir()
    (tmp_path / ".claude/settings.json").write_text(json.dumps({"env": {name: "overridden", "OTHER": "1"}}))
    (tmp_path / ".claude/settings.local.json").write_text(json.dumps({"env": {name: value}}))
    monkeypatch.chdir(tmp_path)
    with pytest.raises(BadInput, match=rf"settings\.local\.json.*export {name}"):
        reached(configure("claude-code", **variables))
    assert reached(configure("claude-code", **{name: value}))[0]


@pytest.mark.parametrize(
    ("lines", "named"),
    [
        ("endpoint_url = https://a.invalid", "endpoint_url"),
        ("use_fips_endpoint = true", "use_fips_endpoint"),
        (
            "services = own\n[services own]\nbedrock_runtime =\n  endpoint_url = https://a.invalid",
            "bedrock_runtime",
        ),
    ],
)
def test_an_endpoint_in_the_aws_profile_is_not_bypassed(configure, tmp_path, lines, named):
    (tmp_path / "aws").write_text(
        f"[default]\ns3 =\n  endpoint_url = https://b.invalid\n[profile work]\n{lines}"
    )
    assert "amazonaws" in reached(configure("claude-code", **BEDROCK, AWS_CONFIG_FILE=f"{tmp_path}/aws"))[0]
    with pytest.raises(BadInput, match=f"{named} in the.*ANTHROPIC_BEDROCK_BASE_URL"):
        reached(configure("claude-code", AWS_PROFILE="work"))


@pytest.mark.extended
def test_the_aws_profile_overrides_other_keys_as_in_claude_code(configure, tmp_path):
    profile = "[{0}]\naws_access_key_id = {0}\naws_secret_access_key = made-up\n"
    (tmp_path / "aws").write_text(profile.format("work") + profile.format("private"))
    configured = configure(
        "claude-code",
        CLAUDE_CODE_USE_BEDROCK="1",
        AWS_EC2_METADATA_DISABLED="true",
        AWS_SHARED_CREDENTIALS_FILE=f"{tmp_path}/aws",
        AWS_PROFILE="work",
        AWS_DEFAULT_PROFILE="private",
        AWS_ACCESS_KEY_ID="other",
        AWS_SECRET_ACCESS_KEY="made-up",
    )
    assert "Credential=work/" in sent(configured).headers["authorization"]


def test_a_subscription_does_not_bypass_codexs_own_server(configure, tmp_path):
    (tmp_path / "config.toml").write_text('chatgpt_base_url = "https://gateway.invalid/backend-api"')
    with pytest.raises(BadInput, match="chatgpt_base_url"):
        reached(configure("codex", CODEX_ACCESS_TOKEN="t"))


def test_a_role_can_stay_with_anthropic_and_its_key_with_its_gateway(configure):
    table = 'provider = "anthropic"\nmodel = "claude-haiku-4-5"\n'
    gateway = {"ANTHROPIC_API_KEY": "k", "ANTHROPIC_BASE_URL": "https://gateway.invalid"}
    with pytest.raises(BadInput, match=r'Bedrock has no model.*key = "anthropic"'):
        check_declared(*configure("generator", table, **BEDROCK, **gateway))
    for role, own in (("generator", table), ("claude-code", "")):
        assert presence_of(configure(role, f'{own}options.key = "anthropic"')[0]).servers == (
            "gateway.invalid",
        )


@pytest.mark.parametrize(
    ("variables", "model", "usd", "is_assumed"),
    [
        (BEDROCK, "global.anthropic.claude-haiku-4-5-20251001-v1:0", 1, False),
        (
            {**BEDROCK, "ANTHROPIC_BEDROCK_BASE_URL": "https://a.invalid"},
            "us.anthropic.claude-opus-5",
            5.5,
            False,
        ),
        ({**BEDROCK, "ANTHROPIC_BEDROCK_SERVICE_TIER": "priority"}, "us.anthropic.claude-opus-5", 11, False),
        ({**BEDROCK, "AWS_REGION": "us-gov-west-1"}, "us-gov.anthropic.claude-opus-5", 6, False),
        (BEDROCK, ARN, 5.5, False),
        ({**VERTEX, "CLOUD_ML_REGION": "global"}, "claude-haiku-4-5@20251001", 1, False),
        (VERTEX, "claude-haiku-4-5@20251001", 1.1, False),
        (VERTEX, "claude-opus-4@20250514", 16.5, False),
        ({**BEDROCK, "AWS_REGION": "us-gov-west-1"}, "anthropic.claude-opus-4-20250514-v1:0", 18, False),
        (FOUNDRY, "claude-opus-5", 5, False),
        (FOUNDRY, "production", 12.5, True),
    ],
)
def test_the_price_of_a_clouds_model(configure, tmp_path, variables, model, usd, is_assumed):
    (tmp_path / "settings.json").write_text(json.dumps({"modelOverrides": {"claude-opus-5": ARN}}))
    price = budget_price(model_of(configure("claude-code", f'model = "{model}"', **variables)[0]))
    assert (price.nano_usd(Tokens(1_000, 0, 0)) / 1e6, bool(price.assumption)) == (usd, is_assumed)


def test_the_layers_of_codexs_settings(configure, tmp_path, monkeypatch):
    monkeypatch.setattr(codex_accounts, "SYSTEM", system := tmp_path / "etc")
    system.mkdir()
    providers = "".join(f'model_providers.{one}.base_url = "https://{one}.invalid"\n' for one in "abcd")
    for path, text, host in (
        (system / "config.toml", f'model_provider = "a"\n{providers}', "a"),
        (tmp_path / "config.toml", 'model_provider = "b"', "b"),
        (system / "managed_config.toml", 'model_provider = "c"', "c"),
        (tmp_path / "config.toml", 'profile = "work"\nprofiles.work.model_provider = "d"', "d"),
    ):
        path.write_text(text)
        if host == "d":
            assert reached(configure("codex"))[0] == "https://c.invalid"
            (system / "managed_config.toml").unlink()
        assert reached(configure("codex", OPENAI_API_KEY="k")) == (f"https://{host}.invalid", {})


def test_azure_openai_with_a_key(configure, tmp_path):
    (tmp_path / "config.toml").write_text(
        'model = "shop"\nmodel_provider = "azure"\n[model_providers.azure]\n'
        'env_key = "AZURE_OPENAI_API_KEY"\n'
        'base_url = "https://shop.invalid/openai"\nquery_params = { api-version = "preview" }'
    )
    with pytest.raises(BadInput, match="Set AZURE_OPENAI_API_KEY"):
        reached(configure("codex", OPENAI_API_KEY="the-vendors"))
    configured = configure("codex", AZURE_OPENAI_API_KEY="k")
    asked = sent(configured)
    assert (asked.url.query, asked.headers["authorization"]) == (b"api-version=preview", "Bearer k")
    assert (configured[0].model, configure("codex", 'model = "own"')[0].model) == ("shop", "own")


def test_gemini_on_vertex_is_refused(configure):
    with pytest.raises(BadInput, match="GOOGLE_GENAI_USE_VERTEXAI"):
        reached(configure("gemini", GEMINI_API_KEY="k", GOOGLE_GENAI_USE_VERTEXAI="true"))


@pytest.mark.extended
@pytest.mark.parametrize("variable", ["NODE_EXTRA_CA_CERTS", "CODEX_CA_CERTIFICATE"])
def test_a_gateway_with_a_private_authority_and_client_certificates(configure, tmp_path, variable):
    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.configure_trust(context)
    context.verify_mode = ssl.CERT_REQUIRED
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert("user.invalid").private_key_and_cert_chain_pem.write_to_path(tmp_path / "user.pem")
    server = ModelServer(["hello"])
    server._server.socket = context.wrap_socket(server._server.socket, server_side=True)
    with server:
        gateway = {"ANTHROPIC_BASE_URL": server.url.replace("http", "https"), "ANTHROPIC_API_KEY": "secret"}
        for more in (gateway, {variable: f"{tmp_path}/ca.pem"}):
            with pytest.raises(CallFailed, match="connection failed"):
                called(configure("generator", MODEL_ROLE, **more), request())
        configured = configure("generator", MODEL_ROLE, CLAUDE_CODE_CLIENT_CERT=f"{tmp_path}/user.pem")
        assert called(configured, request())[0].text == "hello"
    with pytest.raises(BadInput, match="CLAUDE_CODE_CLIENT_CERT"):
        check_declared(*configure("generator", MODEL_ROLE, CLAUDE_CODE_CLIENT_CERT=f"{tmp_path}/none.pem"))
