"""Looks up the size of a model's context window in the data of genai-prices."""


def context_window(provider: str, model: str) -> int | None:
    from genai_prices.data_snapshot import get_snapshot  # only processes that call models need the data

    try:
        _, listed = get_snapshot().find_provider_model(model, None, provider, None)
    except LookupError:
        return None
    return listed.context_window
