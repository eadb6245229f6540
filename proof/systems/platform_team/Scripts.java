import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Scanner;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's tools one after the other in one JVM. A line of input has a class and its arguments,
 * with tabs between them. The answer has the exit code, and the standard output in hexadecimal.
 */
public class Scripts {
    /** The first code that the running tool has ended with. Some catch the error, and end again. */
    static Integer status;

    public static void main(String[] none) throws Exception {
        Exit.setExitProcedure((code, message) -> {
            status = status == null ? code : status;
            throw new Error("the tool has ended");
        });

        PrintStream answers = System.out;
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split("\t");
            ByteArrayOutputStream output = new ByteArrayOutputStream();
            System.setOut(new PrintStream(output, true));
            int code = run(words[0], Arrays.copyOfRange(words, 1, words.length));
            answers.println(code + " " + HexFormat.of().formatHex(output.toByteArray()));
        }
    }

    static int run(String tool, String[] arguments) throws Exception {
        status = null;
        try {
            Class.forName("org.apache.kafka.tools." + tool).getMethod("main", String[].class).invoke(null, (Object) arguments);
            return 0;
        } catch (InvocationTargetException ended) {
            return status == null ? 1 : status;
        }
    }
}
