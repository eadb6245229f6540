// Records what java.util.regex answers. With Java 25: java Patterns.java 500 > patterns.txt
//
// A row is a pattern and Java's message, or a pattern, a replacement, and pairs of a text and its result.
// A result is 1 or 0 for matches(), and then what replaceAll() gives.

import java.util.*;
import java.util.regex.*;

public class Patterns {
    static final String[] TEXTS = {"", "a", "ab", "AB", "aab", "a-b.c_1", "é", "É", "٣", "k\u212a", "a b", "a\n", "a\r\n",
        "a\nb", "a\rb\u2028", "\u00a0\u000b", "[a]&^", "a.*b\\", "aéb"};

    static final String WRITTEN = """
        \\w+ \\W \\d \\D \\s \\S \\h \\H \\v \\V \\R \\b \\B (?U)\\w+ (?U)\\d (?U)\\s (?U)\\b . (?s). (?d).
        $ ^ \\Z \\z \\A a$ (?m)$ (?m)^ (?d)$ (?md)$ (?md)^ (?m)^.*$ ^a.*$ \\r$ a$\\n
        (?i)ab (?i)é (?iu)é (?iU)É (?i)k+ (?iu)k+ (?i)[a-c]+ (?i)[^a] (?i:a)b a(?i)b|AB (?i)a(?-i)b ((?i)a)b
        \\p{Alnum}+ \\p{Alpha} \\p{ASCII} \\p{Blank} \\p{Cntrl} \\p{Digit} \\p{Graph} \\p{Lower} \\p{Print}
        \\p{Punct} \\p{Space} \\p{Upper} \\p{XDigit} \\P{Alpha} (?i)\\p{Lower} (?i)\\P{Upper} (?U)\\p{Alpha}
        (?U)\\p{Punct} (?U)\\p{Graph} (?U)\\p{Print} \\pL \\p{Lu} (?i)\\p{Lu} \\p{IsL} \\p{IsLatin} \\p{IsAlphabetic}
        \\p{IsDigit} \\p{IsLowercase} \\p{sc=Arabic} \\p{gc=Nd} \\p{Zl} \\p{LD} \\p{L1} \\p{all}
        \\p{javaLowerCase} \\p{javaWhitespace} \\p{javaLetterOrDigit} \\p{IsWhite_Space}
        [\\w-.]+ [.-\\x61] [a-] [-a] []a] [^]a] [a[b]] [^a[b]] [a-z&&[^b]] [^a-z&&b] [a-c&&b-d&&[^c]] [a&] [a^] [a-[b]]
        [\\Qa-c\\E] [\\v-\\r] [^\\W\\d] [\\uD800-\\uDFFFa] [a&&b] [a~~b]
        \\Qa.*b\\E \\Qa.*b\\ \\\\Q \\Q\\Ea \\Qaa\\E?b \\x61 \\x{e9} \\u00e9 \\0141 \\cJ \\- \\é \\<|\\> ]|} \\e|\\a|\\f|\\t
        (?!ab).* (?!a|b)\\w+|é (?=a)\\w+ (?<=a)b (?<!a)b (?<=a|aa)b .*(?<!\\.c_1) (?>a+)ab a++b a*+a a?+a a{1,2}+b
        (a)\\1 (?<n>a)\\k<n> (?i)(a)\\1 (?<n>a)(b)?\\1 (a)\\11 a{2} a{1,} a{0} a{1}{2} {2}a a+? a*? a|ab ^* (?=a)?b () (|a)
        [ [a [] [^ ( (a (?:a a) * +a ?a a|* [b-a] [a-\\d] a{ a{x} a{1 a{2,1} \\ \\y \\E \\xZ \\u12 \\09 (?z)
        (?<1>a) (?<n>a)(?<n>b) \\k<n> \\p{Nothing} \\p{L [\\b] [\\1]
        """;

    static final String[] ATOMS = {"a", "a", "b", "A", "é", "-", ".", "\\w", "\\W", "\\d", "\\s", "[ab]", "[^a]", "[\\w-.]",
        "[a-z&&[^b]]", "\\p{Upper}", "\\n", "\\Q.\\E"};
    static final String[] ANCHORS = {"^", "$", "\\b", "\\B", "\\Z", "(?i)", "(?m)", "(?s)", "(?iu)", "(?U)", "(?<=a)", "(?<!b)"};
    static final String[] QUANTIFIERS = {"", "", "", "", "*", "+", "?", "*?", "+?", "??", "*+", "++", "?+", "{2}", "{1,2}"};
    static final Random RANDOM = new Random(1);

    public static void main(String[] arguments) {
        for (String pattern : WRITTEN.strip().split("\\s+")) row(pattern, "<$0>", TEXTS);
        row("(?x) a [ b ] # comment\n | \\  ", "<$0>", TEXTS);
        row("\\uD83D\\uDE00|[\\x{1F601}-\\x{1F602}]", "<$0>", "😀", "a😂");
        for (String replacement : "$2$1 $12 $01 $3 ${n} ${m} ${} ${1} ${n $ $x \\$1 \\ é\\é".split(" "))
            row("(?<n>a)(b)?", replacement, "ab-a", "c");
        for (int count = Integer.parseInt(arguments[0]); count > 0; count--) {
            String pattern = alternatives(0);
            String[] texts = new String[6];
            Arrays.setAll(texts, index -> text());
            row(pattern, Pattern.compile(pattern).matcher("").groupCount() > 0 ? "<$0|$1>" : "<$0>", texts);
        }
    }

    static String alternatives(int depth) {
        StringBuilder out = new StringBuilder();
        for (int count = 1 + RANDOM.nextInt(3); count > 0; count--) {
            int kind = RANDOM.nextInt(depth < 2 ? 10 : 7);
            if (kind < 5) out.append(pick(ATOMS) + pick(QUANTIFIERS));
            else if (kind < 7) out.append(pick(ANCHORS));
            // Java keeps what a group captured in a look-around or a round that failed, so only outer groups capture.
            else if (kind < 9) out.append(pick(depth == 0 ? "(" : "(?:", "(?:", "(?=", "(?!", "(?>", "(?i:") + alternatives(depth + 1) + ")");
            else out.append("(?:" + pick(ATOMS) + "(?:" + alternatives(depth + 1) + "))" + pick(QUANTIFIERS));
        }
        return RANDOM.nextInt(5) == 0 ? out + "|" + alternatives(depth + 1) : out.toString();
    }

    static String text() {
        StringBuilder out = new StringBuilder();
        for (int count = RANDOM.nextInt(5); count > 0; count--) out.append(pick("a", "a", "b", "A", "é", "É", "1", "-", ".", " ", "\n", "\r"));
        return out.toString();
    }

    static String pick(String... choices) {
        return choices[RANDOM.nextInt(choices.length)];
    }

    static void row(String source, String replacement, String... texts) {
        List<String> fields = new ArrayList<>(List.of(source));
        try {
            Pattern pattern = Pattern.compile(source);
            fields.add(replacement);
            for (String text : texts)
                fields.addAll(List.of(text, (pattern.matcher(text).matches() ? 1 : 0) + replaced(pattern.matcher(text), replacement)));
        } catch (PatternSyntaxException error) {
            fields.add(error.getMessage());
        }
        System.out.println(String.join("\t", fields.stream().map(Patterns::encoded).toList()));
    }

    static String replaced(Matcher matcher, String replacement) {
        try {
            return matcher.replaceAll(replacement);
        } catch (RuntimeException error) {
            return "!" + error.getMessage();
        }
    }

    static String encoded(String text) {
        StringBuilder out = new StringBuilder();
        text.codePoints().forEach(c -> out.append(c > ' ' && c < 127 && c != '%' ? Character.toString(c) : "%" + Integer.toHexString(c) + ";"));
        return out.toString();
    }
}
