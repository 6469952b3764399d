"""A differential test of the registry's regular expressions against Node.js.

A pattern that JavaScript accepts must be valid, and must match the same texts.
"""

import json
import random
import subprocess
from collections import Counter

from quorumlog.registry.json_schema.patterns import is_pattern, regex_of
from tests.clients import cache

TIMEOUT_S = 600
ATOMS = [
    r"a", r"b", r"é", r"-", r".", r"^", r"$", r"|", r"\d", r"\D", r"\w", r"\W", r"\s", r"\S", r"\b", r"\B", r"\n", r"\t",
    r"\0", r"\cJ", r"\x41", r"\u00e9", r"\u{1F600}", r"\ud83d\ude00", r"\p{L}", r"\p{Lu}", r"\P{Letter}", r"\/", r"\-", r"\.",
    r"\p{Script=Greek}", r"\p{Emoji}", r"\_", r"\e", r"\1", r"\k<n>", r"{", r"}", r"]", r",", r"[]", r"[^]", r"[\b]", r"[a-c]",
    r"[^\s]", r"[\S\n]", r"[\w-.]", r"[a\-c]", r"[-a]", r"[a-]", r"[[]", r"[\]]", r"[+--]", r"[^\d\p{Lu}]", r"[\u0041-\u005a]",
    r"[.]", r"[\x00-\x1f]", r"[a&&b]",
]  # fmt: skip
GROUPS = ["(", "(?:", "(?<n>", "(?=", "(?!", "(?<=", "(?<!"]
REPEATS = ["", "", "", "*", "+", "?", "+?", "{2}", "{1,}", "{0,2}", "{,2}", "{01}", "{1,2000}"]
TEXTS = [
    "", "a", "aa", "ab", "A", "é", "-", ".", ",", "1", "_", " ", "\u00a0", "\n", "a\n", "\r", "\b", "\0", "Ω", "[", "]",
    "a{,2}", "😀",
]  # fmt: skip
PROGRAM = """
const [patterns, texts] = JSON.parse(require("fs").readFileSync(0, "utf8"));
const compiled = (pattern, flags) => { try { return new RegExp(pattern, flags); } catch { return null; } };
console.log(JSON.stringify(patterns.map(pattern => {
    const regex = compiled(pattern, "u") || compiled(pattern, "");
    return regex && [regex.unicode, texts.map(text => regex.test(text))];
})));
"""


def run(seeds: range) -> Counter[str]:
    """Compare one random pattern per seed with Node.js, and return the counts of the outcomes.

    Raise LackingError if Node.js is not available.
    """
    patterns = [_random_pattern(random.Random(seed), 0) for seed in seeds]
    given = json.dumps([patterns, TEXTS])
    done = subprocess.run(
        [cache.node(), "-e", PROGRAM], input=given, capture_output=True, text=True, timeout=TIMEOUT_S, check=True
    )
    counts = Counter[str]()
    for seed, pattern, verdict in zip(seeds, patterns, json.loads(done.stdout), strict=True):
        assert is_pattern(pattern) or verdict is None, f"seed {seed}: {pattern} is refused"
        regex = regex_of(pattern)
        counts["invalid" if verdict is None else "only valid" if regex is None else "matched"] += 1
        if verdict is None or regex is None:
            continue
        is_unicode, matches = verdict
        if is_unicode or not any(escape in pattern for escape in (r"\p", r"\P", r"\u{")):  # otherwise they mean letters
            # RE2 also finds `\B` within a character, and JavaScript without Unicode takes an emoji for two.
            compared = [
                one for one in zip(TEXTS, matches, strict=True) if one[0].isascii() or (is_unicode and r"\B" not in pattern)
            ]
            wrong = [text for text, is_match in compared if bool(regex.search(text)) != is_match]
            assert not wrong or (not is_unicode and r"\ud83d" in pattern), f"seed {seed}: {pattern} differs for {wrong}"
    return counts


def _random_pattern(rng: random.Random, depth: int) -> str:
    parts = []
    for _ in range(rng.randint(1, 3)):
        is_group = depth < 2 and rng.random() < 0.2
        parts.append(
            (f"{rng.choice(GROUPS)}{_random_pattern(rng, depth + 1)})" if is_group else rng.choice(ATOMS)) + rng.choice(REPEATS)
        )
    return "".join(parts)
