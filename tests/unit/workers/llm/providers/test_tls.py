"""The TLS context that the clients of a process share."""

from concurrent.futures import ThreadPoolExecutor

from codeconvoy.workers.llm.providers.tls import Tls, ssl_context


def test_roles_that_start_at_once_share_one_context(tmp_path):
    never_loaded = Tls(authorities=(str(tmp_path / "missing.pem"),))
    with ThreadPoolExecutor(4) as threads:
        contexts = set(threads.map(ssl_context, [never_loaded] * 4))
    assert len(contexts) == 1
