def pytest_collection_modifyitems(items):
    """Alternates fault tests and healthy tests, so that they run at the same time."""
    items.sort(key=lambda item: item.callspec.params["number"])
