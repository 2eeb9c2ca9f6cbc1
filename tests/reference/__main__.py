from tests.reference.pages import GENERATED, current_text

for page in GENERATED:
    page.write_text(current_text(page))
