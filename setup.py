"""Compiles the modules of compiled/ with mypyc. Everything else about the package is in pyproject.toml.

Without a C compiler, the package is installed without that build, and is only slower. The wheel is for any platform, because
another platform ignores the build in the same way. So a project can keep one wheel for its laptops and its CI.
"""

import contextlib
import os
import runpy
import shutil
import sys
import tempfile
from pathlib import Path

from setuptools import Distribution, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.errors import BaseError, CCompilerError

PACKAGE = Path("quorumlog", "compiled")
SOURCES = Path("compiled").resolve()
compiled = runpy.run_path(str(SOURCES / "__init__.py"), {"__path__": []})


class BuildWithMypyc(build_py):
    """Adds the build of the present sources to the package, with all its libraries or none."""

    def run(self) -> None:
        super().run()
        folder = SOURCES if self.editable_mode else Path(self.build_lib, PACKAGE).resolve()
        target = folder / compiled["build_name"]()
        for outdated in set(folder.glob("build.*")) - {target}:
            shutil.rmtree(outdated)
        with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
            try:
                libraries = compile_modules()
            except (BaseError, CCompilerError) as error:
                print(f"warning: quorumlog is installed without its compiled modules: {error}", file=sys.stderr)
                return
            target.mkdir(exist_ok=True)
            for library in libraries:
                # A running process may have mapped the old file, which must therefore be replaced, and not overwritten.
                os.replace(shutil.copy(library, target / "new"), target / library.name)


def compile_modules() -> list[Path]:
    """Compile the modules in the current folder, and return the libraries. The one that the others import comes first."""
    from mypyc.build import mypycify

    shutil.copytree(SOURCES, PACKAGE, ignore=shutil.ignore_patterns("build.*", "__pycache__"))
    (PACKAGE.parent / "__init__.py").touch()
    paths = [str(PACKAGE / f"{module}.py") for module in compiled["MODULES"]]
    extensions = mypycify(["--config-file=", *paths], opt_level="2", debug_level="0", group_name="quorumlog.compiled.all")
    builder = build_ext(Distribution({"ext_modules": extensions}))
    builder.ensure_finalized()
    builder.run()
    return [Path(builder.get_ext_fullpath(extension.name)) for extension in extensions]


setup(cmdclass={"build_py": BuildWithMypyc})
