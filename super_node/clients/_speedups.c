/* Parses the commands of clients. split_commands in resp.py is the twin of read_commands in Python, and documents
   what it returns. */

#define PY_SSIZE_T_CLEAN
#include <Python.h>

#include <string.h>

#define MOST_WORDS 128 /* of a command that read_commands takes */

/* The number in a line such as "$3\r\n" at *at, which moves behind the line; -1 if there is no such line before
   `end`. A number has at most 8 digits and no leading zero. */
static Py_ssize_t
read_header(const char **at, const char *end, char mark)
{
    const char *next = *at;
    if (end - next < 4 || *next++ != mark)
        return -1;
    const char *first = next;
    Py_ssize_t number = 0;
    while (next < end && next - first < 8 && *next >= '0' && *next <= '9')
        number = 10 * number + (*next++ - '0');
    if (next == first || (*first == '0' && next - first > 1) || end - next < 2 || next[0] != '\r' || next[1] != '\n')
        return -1;
    *at = next + 2;
    return number;
}

/* The words of the command at *at, which moves behind it. NULL without an exception: no whole, well-formed
   command stands there before `end`. name: that of the command before, or NULL; an equal one is shared. */
static PyObject *
read_command(const char **at, const char *end, PyObject *name)
{
    const char *next = *at;
    Py_ssize_t count = read_header(&next, end, '*');
    PyObject *words = count < 1 || count > MOST_WORDS ? NULL : PyList_New(count);
    for (Py_ssize_t place = 0; words != NULL && place < count; place++) {
        PyObject *word = NULL;
        Py_ssize_t size = read_header(&next, end, '$');
        if (size >= 0 && end - next >= size + 2 && next[size] == '\r' && next[size + 1] == '\n') {
            int same = !place && name && PyBytes_GET_SIZE(name) == size && !memcmp(PyBytes_AS_STRING(name), next, size);
            word = same ? Py_NewRef(name) : PyBytes_FromStringAndSize(next, size);
            next += size + 2;
        }
        if (word == NULL)
            Py_CLEAR(words);
        else
            PyList_SET_ITEM(words, place, word);
    }
    if (words != NULL)
        *at = next;
    return words;
}

static PyObject *
read_commands(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count)
{
    if (count != 3 || !PyBytes_Check(arguments[0])) {
        PyErr_SetString(PyExc_TypeError, "read_commands(data: bytes, limit: int, max_bytes: int)");
        return NULL;
    }
    Py_ssize_t limit = PyLong_AsSsize_t(arguments[1]);
    Py_ssize_t most = PyErr_Occurred() ? 0 : PyLong_AsSsize_t(arguments[2]);
    PyObject *commands = PyErr_Occurred() ? NULL : PyList_New(0), *name = NULL;
    if (commands == NULL)
        return NULL;
    const char *begin = PyBytes_AS_STRING(arguments[0]), *end = begin + PyBytes_GET_SIZE(arguments[0]), *at = begin;
    while (most > 0 && PyList_GET_SIZE(commands) < limit) {
        PyObject *words = read_command(&at, end - at > most ? at + most : end, name);
        int added = words != NULL && PyList_Append(commands, words) == 0;
        name = added ? PyList_GET_ITEM(words, 0) : NULL;
        Py_XDECREF(words);
        if (!added)
            break;
    }
    if (PyErr_Occurred()) {
        Py_DECREF(commands);
        return NULL;
    }
    return Py_BuildValue("Nn", commands, at - begin);
}

static PyMethodDef functions[] = {
    {"read_commands", (PyCFunction)(void (*)(void))read_commands, METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {
    .m_base = PyModuleDef_HEAD_INIT, .m_name = "_speedups", .m_size = -1, .m_methods = functions};

PyMODINIT_FUNC
PyInit__speedups(void)
{
    return PyModule_Create(&definition);
}
