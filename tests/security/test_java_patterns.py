"""Tests that principal mapping rules interpret regular expressions as Java 17 does."""

import pytest

from quorumlog.security.principal_mapping import name_of, parse_rules


@pytest.mark.parametrize(
    ("rule", "subject", "name"),
    [
        (r"^CN=(?<n>\p{Alnum}+),.*$/${n}/", "CN=ann,O=x", "ann"),
        (r"^CN=(\w+).*$/$1/", "CN=Jürgen", "J"),
        (r"(?U)^CN=(\w+).*$/$1/", "CN=Jürgen", "Jürgen"),
        (r"^CN=(\p{L}+)\z/$1/", "CN=Jürgen", "Jürgen"),
        (r"^CN=(\p{IsCyrillic}+)$/$1/", "CN=Jürgen", None),
        (r"^CN=(?i)(ann)$/$1/", "CN=ANN", "ANN"),
        (r"^CN=(?i)(ann)$/$1/", "cn=ANN", None),
        (r"(?i)cn=(ü)/$1/", "CN=Ü", None),
        (r"(?iu)cn=(ü)/$1/", "CN=Ü", "Ü"),
        (r"CN=([a-z&&[^aeiou]]+).*/$1/", "CN=chris", "chr"),
        (r"CN=([\w-.[@]]+)/$1/", "CN=a-b.c@d", "a-b.c@d"),
        (r"CN=(.*)\Q.a+b\E/$1/", "CN=x.a+b", "x"),
        (r"CN=(?<a>.)\k<a>\h\x{41}/$10/", "CN=xx A", "x0"),
        (r"(.)(.)(.)(.)(.)(.)(.)(.)(.)(.)/$10/", "CN=abcdefg", "g"),
        (r"CN=(?i:ann)(b)/$1/", "CN=ANNb", "b"),
        (r"CN=(?i:ann)(b)/$1/", "CN=ANNB", None),
        (r"(?i)cn=(?-i)(ann)/$1/", "CN=ANN", None),
        (r"CN=((?i)a)(b)/$2/", "CN=AB", None),
        (r"(?x) CN = (a) \s b  # a comment/$1/", "CN=a b", "a"),
        (r"CN=(\P{Digit}+)/$1/", "CN=ann", "ann"),
        (r"CN=(\P{Digit}+)/$1/", "CN=ann1", None),
        (r"CN=(\H+)/$1/", "CN=a b", None),
        (r"CN=([^,]+)\b.*/$1/", "CN=ann,O=x", "ann"),
        (r"CN=([+-]|[a-c-]+)/$1/", "CN=a-c", "a-c"),
        (r"CN=(\x41\u0042\0103)/$1/", "CN=ABC", "ABC"),
        (r"CN=(?!admin)(.*)/$1/", "CN=admin", None),
        (r"CN=(a)\1/$1/", "CN=aa", "a"),
        (r"CN=(\p{Alpha}+)/$1/", "CN=Jürgen", None),
        (r"CN=(.*)/$1/", "CN=a\rb", None),
        (r"(?d)CN=(.*)/$1/", "CN=a\rb", "a\rb"),
        (r"(?s)CN=(.*)/$1/", "CN=a\nb", "a\nb"),
    ],
)
def test_a_rule_gives_the_name_that_java_gives(rule, subject, name):
    assert name_of(subject, parse_rules(f"RULE:{rule}")) == name


def test_spellings_of_python_are_accepted():
    assert name_of("CN=ann", parse_rules(r"RULE:CN=(?P<n>.*)/$1/")) == "ann"


@pytest.mark.parametrize(("pattern", "reason"), [(r"\p{InGreek}", "'InGreek' is not supported"), ("[a", "not closed")])
def test_a_pattern_without_a_translation_is_refused(pattern, reason):
    with pytest.raises(ValueError, match=reason):
        parse_rules(f"RULE:{pattern}/x/")
