"""Where package managers put the programs that they install for a project."""


def add_installed_to_path(*folders: str) -> str:
    """Return a shell command that puts the programs of these folders first on PATH.

    Each folder is a shell word for an absolute path. The last one takes precedence.
    """
    words = " ".join(folders)
    return f'for folder in {words}; do PATH="$folder/node_modules/.bin:$folder/.venv/bin:$PATH"; done'
