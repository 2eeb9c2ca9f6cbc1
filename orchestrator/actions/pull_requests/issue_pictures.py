"""Downloads the pictures of an issue from its own forge. No link leads to another host or a local file."""

from collections.abc import Iterable

from codeconvoy.schemas.attachments import (
    MAX_ATTACHMENT_BYTES,
    MAX_NAME_CHARS,
    Attachment,
    Upload,
    check_attachments,
)
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.git.forge.protocol import Forge, ForgeIssue
from codeconvoy.workers.git.forge.uploads import links_in


async def read_pictures(
    forge: Forge, issue: ForgeIssue, texts: Iterable[str], left_out: list[str]
) -> tuple[Attachment, ...]:
    """Return the pictures in an issue's texts. Add all other pictures and uploads to `left_out`."""
    pictures: list[Attachment] = []
    for link in dict.fromkeys(link for text in texts for link in links_in(text)):
        name = link.url[:MAX_NAME_CHARS]
        url = forge.upload_url(link.url)
        if url and link.is_picture:
            try:
                picture = Upload.of(name, await forge.download(issue, url, MAX_ATTACHMENT_BYTES))
                check_attachments((*pictures, picture))
            except (BadInput, Unavailable) as error:
                left_out.append(f"the picture {name}: {error.reason}")
                continue
            if picture.picture_format:
                pictures.append(picture)
            else:
                left_out.append(f"the picture {name}: the reply is not PNG, JPEG, GIF or WebP")
        elif url:
            left_out.append(f"the file {name}: only pictures are downloaded")
        elif link.is_picture:
            left_out.append(f"the picture {name}: it is not an upload of this forge")
    return tuple(pictures)
