"""Hooks of MkDocs. The site has the folders of the repository, so that each link works in both."""

from typing import Any

from mkdocs.structure.files import File, Files

from tests.docs.blocks import ROOT
from tools.site import contents, reference


def on_files(files: Files, config: Any) -> Files:
    names = contents.files_of(ROOT)
    generated = reference.pages_of_the_site()
    config.nav = contents.navigation(ROOT, names)
    next(section["Reference"] for section in config.nav if "Reference" in section).extend(generated)
    of_theme = [file for file in files if file.src_dir != config.docs_dir]
    of_repository = [File(name, str(ROOT), config.site_dir, config.use_directory_urls) for name in names]
    of_code = [File(name, None, config.site_dir, config.use_directory_urls) for name in generated]
    for file in of_code:
        file.content_string = generated[file.src_uri]
    return Files([*of_theme, *of_repository, *of_code])
